//! Follows a rebalancing group until it rests. Time is counted in epochs that had a leader, so a
//! busy machine gets more of it.

use super::liquidity::Liquidity;
use super::records::{Ending, Recorder};
use crate::error::ClusterError;
use crate::group;
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// A day ends after this many epochs in any case.
const MAX_EPOCHS: u32 = 150;
const POLLS_PER_EPOCH: u32 = 3;
/// More than any rebate, and less than any rebalance.
const MOVEMENT_MSAT: u64 = 20_000_000;

pub(super) struct Watch {
    epoch: Duration,
    deadline: Instant,
    pub(super) liquidity: Liquidity,
    /// By epoch, as the founder knows them.
    pub(super) leaders: BTreeMap<u64, usize>,
    /// The epoch of the last movement, or else the first.
    moved_epoch: Option<u64>,
}

impl Watch {
    pub(super) fn new(epoch: Duration, liquidity: Liquidity) -> Self {
        let deadline = Instant::now() + MAX_EPOCHS * epoch;
        Self { epoch, deadline, liquidity, leaders: BTreeMap::new(), moved_epoch: None }
    }

    /// The epochs with a leader that have begun since the last movement.
    pub(super) fn idle_epochs(&self) -> usize {
        self.moved_epoch.map_or(0, |moved| self.leaders.range(moved + 1..).count())
    }

    pub(super) async fn until_idle(
        &mut self,
        epochs: usize,
        recorder: Recorder<'_>,
    ) -> Result<Ending, ClusterError> {
        while self.idle_epochs() < epochs {
            if Instant::now() > self.deadline {
                let had_leaders = self.leaders.len() > MAX_EPOCHS as usize / 4;
                return Ok(if had_leaders { Ending::StillMoving } else { Ending::NoLeader });
            }
            self.poll(recorder).await?;
            sleep(self.epoch / POLLS_PER_EPOCH).await;
        }
        Ok(Ending::AtRest)
    }

    async fn poll(&mut self, recorder: Recorder<'_>) -> Result<(), ClusterError> {
        let founder = &recorder.agents[0];
        let status = founder.group_status().await.map_err(group::failed(founder))?;
        let mut keys = recorder.network.members.iter().map(|member| member.key.to_string());
        let leader = keys.position(|key| Some(key) == status.leader);
        self.leaders.extend(leader.map(|leader| (status.epoch, leader)));

        let liquidity = recorder.liquidity().await?;
        if self.moved_epoch.is_none() || liquidity.moved_msat(&self.liquidity) > MOVEMENT_MSAT {
            self.moved_epoch = Some(status.epoch);
        }
        self.liquidity = liquidity;
        Ok(())
    }
}
