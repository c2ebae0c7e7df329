//! Polls the groups until they stop rebalancing. Time is counted in epochs that had a leader, so
//! the wait is longer on a busy machine.

use super::liquidity::Liquidity;
use super::records::{Ending, Recorder};
use crate::error::ClusterError;
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// A day ends after this many epochs in any case.
const MAX_EPOCHS: u32 = 150;
const POLLS_PER_EPOCH: u32 = 3;
/// A balance has moved if it changes by this much, which is more than any rebate and less than any
/// rebalance.
const MOVEMENT_MSAT: u64 = 20_000_000;

pub(super) struct Watch {
    epoch: Duration,
    deadline: Instant,
    pub(super) liquidity: Liquidity,
    /// In the order of the recorder's groups.
    pub(super) groups: Vec<WatchedGroup>,
}

/// The state of a group, as its founder reports it. Each group numbers its epochs separately.
#[derive(Clone, Default)]
pub(super) struct WatchedGroup {
    pub(super) id: String,
    /// The node that led each epoch.
    pub(super) leaders: BTreeMap<u64, usize>,
    /// This group's epoch when any balance in the network last moved. Until one moves, it is the
    /// first epoch that was seen.
    moved_epoch: Option<u64>,
}

impl WatchedGroup {
    /// The epochs with a leader that have begun since the last movement.
    fn idle_epochs(&self) -> usize {
        self.moved_epoch.map_or(0, |moved| self.leaders.range(moved + 1..).count())
    }
}

impl Watch {
    pub(super) async fn start(
        epoch: Duration,
        recorder: Recorder<'_>,
    ) -> Result<Self, ClusterError> {
        Ok(Self {
            epoch,
            deadline: Instant::now() + MAX_EPOCHS * epoch,
            liquidity: recorder.liquidity().await?,
            groups: vec![WatchedGroup::default(); recorder.groups.len()],
        })
    }

    pub(super) async fn until_idle(
        &mut self,
        epochs: usize,
        recorder: Recorder<'_>,
    ) -> Result<Ending, ClusterError> {
        while self.groups.iter().any(|group| group.idle_epochs() < epochs) {
            if Instant::now() > self.deadline {
                // Blame the rebalancing only if every group had a leader in over a quarter of the
                // epochs.
                let had_leaders =
                    self.groups.iter().all(|group| group.leaders.len() > MAX_EPOCHS as usize / 4);
                return Ok(if had_leaders { Ending::StillMoving } else { Ending::NoLeader });
            }
            self.poll(recorder).await?;
            sleep(self.epoch / POLLS_PER_EPOCH).await;
        }
        Ok(Ending::AtRest)
    }

    async fn poll(&mut self, recorder: Recorder<'_>) -> Result<(), ClusterError> {
        let liquidity = recorder.liquidity().await?;
        let has_moved = liquidity.moved_msat(&self.liquidity) > MOVEMENT_MSAT;
        self.liquidity = liquidity;

        for (group, members) in self.groups.iter_mut().zip(recorder.groups) {
            let status = members[0].status().await?;
            // The session of a restarted agent may not run yet.
            if status.id.is_empty() {
                continue;
            }

            let mut keys = recorder.network.members.iter().map(|member| member.key.to_string());
            let leader = keys.position(|key| Some(key) == status.leader);
            group.leaders.extend(leader.map(|leader| (status.epoch, leader)));
            group.id = status.id;
            if has_moved || group.moved_epoch.is_none() {
                group.moved_epoch = Some(status.epoch);
            }
        }
        Ok(())
    }
}
