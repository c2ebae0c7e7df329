//! The methods that each task needs, and the commands that grant them as a macaroon or a rune.
//!
//! The commands name single methods. lnd's coarse permissions are too wide: `offchain:write` alone
//! can pay anyone.

use std::fmt;
use std::str::FromStr;

/// A task for which an agent needs permissions on its node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Task {
    /// Reads the node, and reports what it would do.
    Observe,
    /// Sets fees.
    Fees,
    /// Sends and receives cycles and circular payments. **This can spend the channel balances.**
    Settle,
    /// Joins a group: proves that the node's key is its own, and finds its peers' agents.
    Join,
}

/// The error for an unknown task name.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0:?} is not a task; use observe, fees, settle or join")]
pub struct UnknownTask(String);

impl Task {
    /// All tasks. The first three are in ascending order of privilege.
    pub const ALL: [Self; 4] = [Self::Observe, Self::Fees, Self::Settle, Self::Join];

    /// The task's name on the command line.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Observe => "observe",
            Self::Fees => "fees",
            Self::Settle => "settle",
            Self::Join => "join",
        }
    }

    /// The full names and purposes of lnd's methods for this task.
    #[must_use]
    pub fn lnd_methods(self) -> Vec<(&'static str, &'static str)> {
        let fees = crate::lnd::permissions().methods;
        let pays = crate::lnd::payments::allow_list();
        let ends_with_any =
            |name: &str, suffixes: &[&str]| suffixes.iter().any(|suffix| name.ends_with(suffix));
        match self {
            Self::Observe => {
                let reads = fees.into_iter().filter(|(name, _)| !name.contains("/Update"));
                reads
                    .chain(pays.filter(|(name, _)| ends_with_any(name, &["/QueryMissionControl"])))
                    .collect()
            }
            Self::Fees => fees,
            Self::Settle => {
                pays.filter(|(name, _)| !ends_with_any(name, &["/SignMessage"])).collect()
            }
            Self::Join => pays
                .filter(|(name, _)| {
                    ends_with_any(name, &["/GetInfo", "/ListChannels", "/SignMessage"])
                })
                .chain(crate::lnd::peers::allow_list())
                .collect(),
        }
    }

    #[must_use]
    pub(crate) fn core_lightning_methods(self) -> Vec<&'static str> {
        let pays = crate::cln::payments::allow_list();
        let fees = crate::cln::allow_list();
        match self {
            Self::Observe => {
                fees.filter(|name| *name != "setchannel").chain(["askrene-listlayers"]).collect()
            }
            Self::Fees => fees.collect(),
            Self::Settle => {
                let pays = pays.chain(crate::cln::payments::circular::allow_list());
                deduplicate(pays.filter(|name| *name != "signmessage"))
            }
            Self::Join => {
                let names = ["getinfo", "listpeerchannels", "signmessage"];
                pays.filter(|name| names.contains(name))
                    .chain(crate::cln::peers::allow_list())
                    .collect()
            }
        }
    }
}

impl fmt::Display for Task {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl FromStr for Task {
    type Err = UnknownTask;

    fn from_str(text: &str) -> Result<Self, UnknownTask> {
        let found = Self::ALL.into_iter().find(|task| task.name() == text);
        found.ok_or_else(|| UnknownTask(text.chars().take(40).collect()))
    }
}

/// Removes duplicates, and keeps the order of first appearance.
fn deduplicate<T: PartialEq>(methods: impl Iterator<Item = T>) -> Vec<T> {
    let mut all = Vec::new();
    for method in methods {
        if !all.contains(&method) {
            all.push(method);
        }
    }
    all
}

/// The `lncli` command that bakes one macaroon for these tasks.
pub fn bake_macaroon(tasks: &[Task]) -> String {
    let names = tasks.iter().flat_map(|task| task.lnd_methods()).map(|(name, _)| name);
    macaroon(names)
}

fn macaroon(names: impl Iterator<Item = &'static str>) -> String {
    crate::lnd::bakery::command(deduplicate(names))
}

/// The command that makes one rune for these tasks. An agent that uses the node's own socket needs
/// none.
pub fn create_rune(tasks: &[Task]) -> String {
    let names = tasks.iter().flat_map(|task| task.core_lightning_methods());
    rune(names)
}

/// The tasks of a group's member. It also needs the methods of [`group_lnd_methods`].
pub const GROUP_TASKS: [Task; 3] = [Task::Observe, Task::Settle, Task::Join];

/// lnd's methods for connecting to a group's members and for rebates, with what each is used for.
pub fn group_lnd_methods() -> impl Iterator<Item = (&'static str, &'static str)> {
    crate::lnd::peers::connect_allow_list().chain(crate::lnd::payments::rebates::allow_list())
}

/// The `bakemacaroon` and `createrune` commands for a group's member that also does `tasks`.
/// **Their credentials can pay any invoice.**
pub fn with_group(tasks: &[Task]) -> (String, String) {
    let tasks = [&GROUP_TASKS, tasks].concat();
    let uris = tasks.iter().flat_map(|task| task.lnd_methods()).chain(group_lnd_methods());
    let names = tasks.iter().flat_map(|task| task.core_lightning_methods());
    let names = names
        .chain(crate::cln::peers::connect_allow_list())
        .chain(crate::cln::payments::rebates::allow_list());
    (macaroon(uris.map(|(name, _)| name)), rune(names))
}

fn rune(names: impl Iterator<Item = &'static str>) -> String {
    let methods = deduplicate(names).into_iter().map(|name| format!("\"method={name}\""));
    let methods: Vec<String> = methods.collect();
    format!("lightning-cli createrune restrictions='[[{}]]'", methods.join(","))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_settling_can_pay_and_only_fees_can_set() {
        for task in Task::ALL {
            let lnd = bake_macaroon(&[task]);
            let cln = create_rune(&[task]);
            assert_eq!(lnd.contains("/SendToRouteV2"), task == Task::Settle, "{lnd}");
            assert_eq!(cln.contains("method=sendpay"), task == Task::Settle, "{cln}");
            assert_eq!(lnd.contains("/UpdateChannelPolicy"), task == Task::Fees, "{lnd}");
            assert_eq!(cln.contains("method=setchannel"), task == Task::Fees, "{cln}");
            assert_eq!(lnd.contains("/SignMessage"), task == Task::Join, "{lnd}");
            assert_eq!(cln.contains("method=signmessage"), task == Task::Join, "{cln}");
            for word in
                ["SendPayment", "SendCoins", "OpenChannel", "NewAddress", "Psbt", "offchain:"]
            {
                assert!(!lnd.contains(word), "{lnd}");
            }
            assert_eq!(task.to_string().parse(), Ok(task));
        }
        let no = "pay".parse::<Task>().unwrap_err();
        assert_eq!(no.to_string(), "\"pay\" is not a task; use observe, fees, settle or join");
    }

    #[test]
    fn a_member_can_connect_and_pay_but_neither_set_fees_nor_spend_on_chain() {
        let (lnd, cln) = with_group(&[]);
        for method in ["/ConnectPeer", "/SendPaymentV2", "/SendToRouteV2", "/SignMessage"] {
            assert_eq!(lnd.matches(method).count(), 1, "{lnd}");
        }
        assert!(cln.contains("method=xpay") && cln.contains("method=connect"), "{cln}");
        assert!(!lnd.contains("/Update") && !lnd.contains("Psbt") && !cln.contains("setchannel"));
    }

    #[test]
    fn the_widest_rune_has_every_method_of_every_client() {
        let (_, rune) = with_group(&Task::ALL);
        let methods = crate::cln::allow_list()
            .chain(crate::cln::payments::allow_list())
            .chain(crate::cln::payments::circular::allow_list())
            .chain(crate::cln::payments::rebates::allow_list())
            .chain(crate::cln::peers::allow_list())
            .chain(crate::cln::peers::connect_allow_list());
        for method in methods {
            assert!(rune.contains(&format!("\"method={method}\"")), "{method}");
        }
    }

    #[test]
    fn one_macaroon_can_serve_several_tasks() {
        let line = bake_macaroon(&[Task::Join, Task::Fees]);
        assert_eq!(line.matches("/GetInfo").count(), 1);
        assert!(line.contains("/SignMessage") && line.contains("/UpdateChanStatus"));
        assert_eq!(bake_macaroon(&[Task::Fees]), crate::lnd::permissions().bake_macaroon);
        assert_eq!(create_rune(&[Task::Fees]), crate::cln::create_rune());
        let join = "lightning-cli createrune restrictions='[[\"method=getinfo\",\
                    \"method=listpeerchannels\",\"method=signmessage\",\"method=listpeers\",\
                    \"method=sendcustommsg\",\
                    \"method=debal1-frames\"]]'";
        assert_eq!(create_rune(&[Task::Join]), join);
    }
}
