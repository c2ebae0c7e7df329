//! Runs an agent beside a Lightning node, in a group, and prints its events until Ctrl-C.
//!
//! ```text
//! cargo run -p debal --example group -- debal.toml               # creates a group
//! cargo run -p debal --example group -- debal.toml INVITATION    # joins one
//! ```
//!
//! The configuration file names the node, and its directory is the data directory. The agent runs
//! in `act` mode, so it spends up to the budget on rebalancing.
//!
//! Without a node of your own, run `sim-cluster up --spare`. It starts a group on test nodes, and
//! prints the command that joins this example to it.

use debal::Daemon;
use debal::daemon::{ErrorKind, Event, EventKind, Mode};
use std::time::Duration;

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let mut arguments = std::env::args().skip(1);
    let config_file = arguments.next().ok_or("usage: group CONFIG_FILE [INVITATION]")?;
    let daemon = Daemon::builder()
        .config_file(config_file)
        .mode(Mode::Act)
        .kappa(0.1)
        .theta(0.2)
        .tau(Duration::from_secs(2 * 3_600))
        .epoch_length(Duration::from_secs(600))
        .start()
        .await?;

    let entered = match arguments.next() {
        Some(invitation) => daemon.join(invitation.parse()?).await,
        None => daemon.create_group("example").await,
    };
    match entered {
        Ok(()) => {}
        // A node that is in a group already resumes its membership by itself.
        Err(error) if error.kind() == ErrorKind::Refused => println!("{error}"),
        Err(error) => return Err(error.into()),
    }
    if let Ok(invitation) = daemon.invite(Duration::from_secs(3_600)).await {
        println!("Invitation for one more member: {}", invitation.encode());
    }

    let status = daemon.request_rebalance().await?;
    for channel in &status.channels {
        let requests = status.requests.iter().any(|request| request.channel() == Some(channel.id));
        let state = if requests { "requests liquidity" } else { "is within its thresholds" };
        println!("{} {state}: {}", channel.id, channel.explanation);
    }

    let mut events = daemon.events();
    loop {
        tokio::select! {
            Some(event) = events.next() => print_event(&event),
            _ = tokio::signal::ctrl_c() => break,
        }
    }
    daemon.stop().await;
    Ok(())
}

fn print_event(event: &Event) {
    match (event.kind, &event.cycle) {
        (EventKind::LeaderElected { epoch, leader: Some(leader), .. }, _) => {
            println!("Epoch {epoch} has the leader {leader}")
        }
        (EventKind::CycleCommitted, Some(cycle)) => println!(
            "Cycle {:.8} moved {} sat from {} to {}, and cost {} msat",
            cycle.id,
            cycle.amount_msat / 1_000,
            cycle.source,
            cycle.target,
            cycle.cost_msat.unwrap_or(0),
        ),
        (EventKind::CycleRolledBack, _) => println!("{}. No funds moved", event.message),
        _ => println!("{}", event.message),
    }
}
