//! Payers beside whole agents: how often they wait for the driver, and invoices paid again.

use super::*;
use crate::config::Founding;
use crate::v1::agent::Agent;
use crate::v1::world::{LIMIT, World, local_msat, open};

const CHANNEL: &str = "1x2x3";
const START_MSAT: u64 = 600_000_000;

async fn pair() -> (World, Vec<Agent>) {
    let world = World::new(2, 600_000);
    let agents = world.start().await;
    open([&agents[0], &agents[1]], CHANNEL, 1_000_000_000, START_MSAT).await;
    (world, agents)
}

/// A payer of the first agent as the agent makes it, or one that takes its ledger for any backend.
fn payer(world: &World, driver: DriverHandle, on_ledger: bool) -> Payer {
    let timetable = Founding::load(&world.genesis()).unwrap().timetable;
    let beliefs = Beliefs::new(world.config(0, None).scores, timetable);
    let own = world.nodes[0];
    let ledger = Arc::new(Ledger::new(Arc::new(driver.clone()), own));
    if on_ledger {
        Payer::on_ledger(ledger, driver, Arc::default(), beliefs, own, 3)
    } else {
        Payer::new(ledger, driver, Arc::default(), beliefs, own, 3)
    }
}

async fn invoice(agent: &Agent) -> Invoice {
    agent.service().payer.invoice(Msat(7_000), 60_000).await.unwrap()
}

async fn pay(payer: &Payer, invoice: &Invoice) -> Result<Paid, PayError> {
    tokio::time::timeout(LIMIT, payer.pay(invoice, Limits::default())).await.expect("an outcome")
}

#[tokio::test(flavor = "multi_thread")]
async fn a_payment_visits_the_driver_twice() {
    let (world, agents) = pair().await;
    assert!(matches!(agents[0].service().payer.sender, Sender::Ledger(..)));
    let (driver, visits) = agents[0].driver().counted();
    let paid = pay(&payer(&world, driver, true), &invoice(&agents[1]).await).await.unwrap();
    assert_eq!((paid.outcome.as_str(), *visits.borrow()), ("succeeded", 2));
    assert_eq!(local_msat(&agents[0], CHANNEL).await, START_MSAT - 7_000);
}

#[tokio::test(flavor = "multi_thread")]
async fn two_payers_of_one_node_pay_an_invoice_once() {
    let (world, agents) = pair().await;
    let [one, other] = [true, false].map(|kind| payer(&world, agents[0].driver().clone(), kind));
    let invoice = invoice(&agents[1]).await;
    let both = tokio::join!(pay(&one, &invoice), pay(&other, &invoice));
    let ((Ok(paid), Err(refused)) | (Err(refused), Ok(paid))) = both else { panic!("{both:?}") };
    assert_eq!(paid.outcome, "succeeded");
    assert!(matches!(refused, PayError::Backend(BackendError::Duplicate(_))), "{refused}");
    assert_eq!(local_msat(&agents[0], CHANNEL).await, START_MSAT - 7_000);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_invoice_that_failed_is_answered_when_it_is_paid_again() {
    let (world, agents) = pair().await;
    for on_ledger in [true, false] {
        let payer = payer(&world, agents[0].driver().clone(), on_ledger);
        let too_little = Invoice { amount_msat: 6_000, ..invoice(&agents[1]).await };
        for _ in 0..2 {
            let paid = pay(&payer, &too_little).await.unwrap();
            assert_eq!((paid.outcome.as_str(), paid.hops), ("failed", 1), "{paid:?}");
        }
    }
    assert_eq!(local_msat(&agents[0], CHANNEL).await, START_MSAT);
}
