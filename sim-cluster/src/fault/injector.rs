//! Injects faults into a running group, and records them in its timeline.

use super::{Fault, FaultError, FaultQueue, FaultRequest, aliases, find_member, hop};
use crate::error::ClusterError;
use crate::group;
use crate::run::testbed::Testbed;
use std::time::Duration;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep, sleep_until};

/// The longest wait for a running leader, in epochs. It exceeds the three epochs after which a
/// group elects a leader even without a majority.
const ELECTION_EPOCHS: u32 = 5;
const POLL_INTERVAL: Duration = Duration::from_millis(100);

pub(crate) struct Injector<'a> {
    testbed: &'a Testbed<'a>,
    /// Notified when a hop of the next cycle is to fail.
    hop_requested: Notify,
}

impl<'a> Injector<'a> {
    pub(crate) fn new(testbed: &'a Testbed<'a>) -> Self {
        Self { testbed, hop_requested: Notify::new() }
    }

    /// Injects scheduled and requested faults until this arm of the experiment ends. It then ends
    /// any partition and restarts killed agents, because the audit needs every member's accounts.
    pub(crate) async fn run(&self, requests: FaultQueue) -> Result<(), ClusterError> {
        tokio::try_join!(self.serve(requests), self.follow_schedule(), self.fail_hops())?;
        self.heal().await.map(drop)
    }

    async fn serve(&self, mut requests: FaultQueue) -> Result<(), ClusterError> {
        while let Some(Some(request)) = self.testbed.unless_ended(requests.recv()).await {
            let FaultRequest { fault, reply } = request;
            let result = match self.inject(&fault).await {
                Err(FaultError::Cluster(error)) => return Err(error),
                result => result,
            };
            if let Ok(effect) = &result {
                self.testbed.record_fault(fault, effect.clone());
            }
            // The user may have stopped waiting.
            drop(reply.send(result));
        }
        Ok(())
    }

    async fn follow_schedule(&self) -> Result<(), ClusterError> {
        let handle = &self.testbed.session.controls.faults;
        for scheduled in &self.testbed.session.experiment.faults {
            let due = sleep_until(self.testbed.instant_of(scheduled.at_s));
            if self.testbed.unless_ended(due).await.is_none() {
                break;
            }
            if let Err(error) = handle.inject(scheduled.fault.clone()).await {
                let text = format!("Skipped {scheduled}: {error}.");
                self.testbed.record_fault(scheduled.fault.clone(), text);
            }
        }
        Ok(())
    }

    /// Serves the requests to fail a hop. It runs beside the other faults, because the next cycle
    /// may be epochs away.
    async fn fail_hops(&self) -> Result<(), ClusterError> {
        while self.testbed.unless_ended(self.hop_requested.notified()).await.is_some() {
            let effect = hop::fail_next_cycle(self.testbed).await?;
            self.testbed.faults.borrow_mut().is_hop_armed = false;
            self.testbed.record_fault(Fault::FailHop, effect);
        }
        Ok(())
    }

    /// Injects one fault, and describes its effect.
    async fn inject(&self, fault: &Fault) -> Result<String, FaultError> {
        let testbed = self.testbed;
        let member = |name| find_member(&testbed.graph, testbed.members(), name);
        match fault {
            Fault::KillLeader => {
                let leader = self.leader().await?;
                testbed.kill(leader).await?;
                Ok(format!("Killed the agent of the leader, {}.", testbed.alias(leader)))
            }
            Fault::Kill(name) => {
                let node = member(name)?;
                if !testbed.is_running(node) {
                    return Err(FaultError::NotRunning(testbed.alias(node).to_owned()));
                }
                testbed.kill(node).await?;
                Ok(format!("Killed the agent of {}.", testbed.alias(node)))
            }
            Fault::Restart(name) => {
                let node = member(name)?;
                testbed.restart(node).await?;
                self.enforce_partition().await?;
                Ok(format!("Restarted the agent of {}.", testbed.alias(node)))
            }
            Fault::Partition => self.partition().await,
            Fault::Heal => Ok(self.heal().await?),
            Fault::FailHop => {
                if std::mem::replace(&mut testbed.faults.borrow_mut().is_hop_armed, true) {
                    return Err(FaultError::Armed);
                }
                self.hop_requested.notify_one();
                Ok("One hop of the next cycle will fail on purpose.".to_owned())
            }
        }
    }

    /// Waits for an election that a running member wins.
    async fn leader(&self) -> Result<usize, FaultError> {
        let testbed = self.testbed;
        let deadline = Instant::now() + testbed.epoch() * ELECTION_EPOCHS;
        while Instant::now() < deadline && !testbed.has_ended() {
            // Ask a running agent who the leader is.
            let witness = *testbed.witnesses().first().ok_or(FaultError::NoLeader)?;
            let key = witness.group_status().await.ok().and_then(|status| status.leader);
            let leader = key.and_then(|key| testbed.node_of(&key));
            if let Some(leader) = leader.filter(|leader| testbed.is_running(*leader)) {
                return Ok(leader);
            }
            sleep(POLL_INTERVAL).await;
        }
        Err(FaultError::NoLeader)
    }

    /// Cuts the leader off from the majority, together with as many others as remain a minority.
    async fn partition(&self) -> Result<String, FaultError> {
        let faults = self.testbed.faults.borrow().clone();
        if !cfg!(target_os = "linux") {
            return Err(FaultError::Unsupported);
        } else if !faults.minority.is_empty() {
            return Err(FaultError::Partitioned);
        } else if faults.running.len() < 2 {
            return Err(FaultError::TooFewMembers);
        }

        let leader = self.leader().await?;
        let minority_size = ((faults.running.len() - 1) / 2).max(1);
        let others = faults.running.into_iter().rev().filter(|node| *node != leader);
        let minority: Vec<usize> = [leader].into_iter().chain(others).take(minority_size).collect();

        let names = aliases(&self.testbed.graph, &minority);
        self.testbed.faults.borrow_mut().minority = minority;
        self.enforce_partition().await?;
        Ok(format!("Cut off from the other members: {names}."))
    }

    /// Makes each member's proxy accept connections only from processes on its own side of the
    /// partition. Both nodes and agents are listed, because on lnd the nodes connect to each other,
    /// and on LDK the agents do.
    async fn enforce_partition(&self) -> Result<(), ClusterError> {
        let testbed = self.testbed;
        let minority = testbed.faults.borrow().minority.clone();
        if minority.is_empty() {
            return Ok(());
        }

        let side_of = |node: usize| usize::from(minority.contains(&node));
        let mut processes = [Vec::new(), Vec::new()];
        for (node, id) in testbed.nodes.process_ids().into_iter().enumerate() {
            processes[side_of(node)].push(id);
        }
        for agent in testbed.running_agents() {
            let status = agent.lone_status().await.map_err(group::failed(agent))?;
            processes[side_of(agent.index())].push(status.pid);
        }

        for (position, node) in testbed.session.experiment.linked_nodes().into_iter().enumerate() {
            testbed.proxies.admit_only(position, &processes[side_of(node)]);
        }
        Ok(())
    }

    async fn heal(&self) -> Result<String, ClusterError> {
        let testbed = self.testbed;
        let mut effects = Vec::new();
        if !std::mem::take(&mut testbed.faults.borrow_mut().minority).is_empty() {
            testbed.proxies.heal();
            effects.push("Ended the partition.".to_owned());
        }
        for node in testbed.members().iter().filter(|node| !testbed.is_running(**node)) {
            testbed.restart(*node).await?;
            effects.push(format!("Restarted the agent of {}.", testbed.alias(*node)));
        }
        Ok(if effects.is_empty() {
            "There was nothing to heal.".to_owned()
        } else {
            effects.join(" ")
        })
    }
}
