//! Tests of circular payments on a mock lnd, over two parallel channels.

use super::LndPayer;
use crate::search::RunNode;
use crate::search::options::Options;
use crate::search::report::Report;
use crate::search::run::{Terms, execute_named, unix_s};
use crate::search::targets::{NamedRequest, RequestedAmount};
use debal_lightning::lnd::payments::{HoldInvoice, PaymentHash, Payments, allow_list};
use debal_lightning::lnd::{Certificate, Config, Macaroon, Prefer};
use debal_tests::lnd_fake::proto::lnrpc::{Failure, FailureCode};
use debal_tests::lnd_fake::{Fake, Fault, OWN_KEY, Sample, chan_id, channel_point, pair};

async fn node(version: &'static str) -> Fake {
    let [ours, _] = pair(&Sample { version, ..Sample::default() });
    Fake::start(ours).await
}

fn client(fake: &Fake) -> Payments {
    let config = config(fake, fake.admin_macaroon());
    Payments::new(Config { grpc: Some(fake.grpc().parse().unwrap()), ..config }).unwrap()
}

fn config(fake: &Fake, macaroon: Vec<u8>) -> Config {
    let certificate = Certificate::from_pem(fake.certificate_pem().as_bytes()).unwrap();
    Config::new(certificate, Macaroon::from_bytes(macaroon).unwrap(), Prefer::Grpc)
}

fn ask(sat: u64) -> NamedRequest {
    let [from, to] = [0, 1].map(|index| vec![chan_id(index).to_string()]);
    NamedRequest { from, to, avoid: Vec::new(), aim: RequestedAmount::Amount(sat), max_ppm: 300 }
}

async fn run(fake: &Fake, ask: &NamedRequest) -> Report {
    let payer = LndPayer::new(client(fake));
    rebalance(&payer, (ask, &Terms::default(), &Options::default()), || {}).await.unwrap()
}

#[tokio::test]
async fn a_circular_payment_meets_the_minimum_cltv_delta_of_every_version() {
    for (version, least) in [("0.18.5-beta", 18), ("0.20.1-beta", 18), ("0.21.2-beta", 24)] {
        let fake = node(version).await;
        let short = HoldInvoice {
            hash: PaymentHash([1; 32]),
            value_msat: 1_000,
            cltv_expiry: least - 1,
            expiry_s: 60,
            memo: String::new(),
        };
        let refused = client(&fake).add_hold_invoice(&short).await.unwrap_err().to_string();
        assert!(refused.contains(&format!("minimum of {least}")), "{version}: {refused}");
        let done = run(&fake, &ask(100_000)).await;
        assert_eq!(done.moved_sat, 100_000, "{version}: {done:?}");
    }
}

#[tokio::test]
async fn a_payment_that_lnd_refuses_is_not_stuck_and_has_its_error() {
    let fake = node("0.21.2-beta").await;
    fake.fail("/routerrpc.Router/SendToRouteV2", 1, Fault::Refuse("database is locked"));
    let done = run(&fake, &ask(100_000)).await;
    assert!(done.payments[0].outcome.contains("database is locked"), "{done:?}");
}

#[tokio::test]
async fn nothing_is_paid_while_the_node_is_behind_the_chain() {
    let fake = node("0.21.2-beta").await;
    fake.with(|node| node.behind_answers = 3);
    assert_eq!(run(&fake, &ask(100_000)).await.moved_sat, 100_000, "a short lag is waited out");
    fake.with(|node| node.behind_answers = u32::MAX);
    fake.forget_calls();
    let payer = LndPayer::new(client(&fake));
    let refused =
        rebalance(&payer, (&ask(100_000), &Terms::default(), &Options::default()), || {}).await;
    assert!(refused.unwrap_err().message.contains("not synced"));
    assert_eq!(fake.count("/invoicesrpc.Invoices/AddHoldInvoice"), 0);
}

#[tokio::test]
async fn every_payment_of_a_long_run_counts_from_the_current_block() {
    let fake = node("0.21.2-beta").await;
    fake.with(|node| node.policy(chan_id(0)).max_htlc_msat = 110_000_000);
    let payer = LndPayer::new(client(&fake));
    let ask = ask(300_000);
    let terms = Terms::default();
    let done =
        rebalance(&payer, (&ask, &terms, &Options::default()), || fake.network().mine(30)).await;
    let done = done.unwrap();
    assert!(done.moved_sat == 300_000 && done.htlcs == 3, "{done:?}");
}

#[tokio::test]
async fn private_and_zero_conf_channels_are_entered_by_the_alias_of_the_peer() {
    let alias = 16_000_000 << 40 | 4;
    let unconfirmed = 0;
    for (private, zero_conf) in [
        (true, None),
        (false, Some(unconfirmed)),
        (false, Some(chan_id(1))),
        (true, Some(chan_id(1))),
    ] {
        let fake = node("0.21.2-beta").await;
        let listed_id = if zero_conf.is_some() { alias } else { chan_id(1) };
        fake.with(|node| {
            let channel = &mut node.channel(chan_id(1)).channel;
            channel.chan_id = listed_id;
            channel.private = private;
            channel.alias_scids = vec![alias];
            channel.peer_scid_alias = alias + 9;
            channel.zero_conf = zero_conf.is_some();
            channel.zero_conf_confirmed_scid = zero_conf.unwrap_or(0);
        });
        for name in [listed_id.to_string(), channel_point(1)] {
            let done = run(&fake, &NamedRequest { to: vec![name], ..ask(100_000) }).await;
            assert_eq!((done.moved_sat, done.htlcs), (100_000, 1), "{private} {zero_conf:?}");
        }
    }
}

#[tokio::test]
async fn a_limit_on_the_amount_in_flight_splits_the_amount() {
    for incoming in [false, true] {
        let fake = node("0.21.2-beta").await;
        fake.with(|node| {
            let channel = &mut node.channel(chan_id(incoming.into())).channel;
            let limits = match incoming {
                true => &mut channel.remote_constraints,
                false => &mut channel.local_constraints,
            };
            limits.as_mut().unwrap().max_pending_amt_msat = 200_000_000;
        });
        let done = run(&fake, &ask(1_700_000)).await;
        assert_eq!(done.moved_sat, 1_700_000, "{done:?}");
        assert!(done.payments.iter().all(|payment| payment.sat < 200_000), "{done:?}");
    }
}

#[tokio::test]
async fn failed_attempts_are_deleted_where_the_node_permits() {
    let least: Vec<(&str, &str)> = allow_list().map(|(name, _)| ("uri", name)).collect();
    for (version, admin, keep_failed, left) in [
        ("0.21.2-beta", true, false, (1, 1)),
        ("0.21.2-beta", true, true, (2, 2)),
        ("0.21.2-beta", false, false, (2, 2)),
        ("0.19.3-beta", true, false, (1, 2)),
    ] {
        let fake = node(version).await;
        let macaroon = if admin { fake.admin_macaroon() } else { fake.bake(&least) };
        let config = Config { rest: Some(fake.rest().parse().unwrap()), ..config(&fake, macaroon) };
        let payer = LndPayer::new(Payments::new(config).unwrap());
        assert_eq!(run(&fake, &ask(100_000)).await.moved_sat, 100_000);
        let code = FailureCode::ChannelDisabled.into();
        fake.network().refuse(chan_id(1), Failure { code, ..Failure::default() });
        let ask = ask(100_000);
        let options = Options { keep_failed, ..Options::default() };
        let terms = Terms::default();
        let done = rebalance(&payer, (&ask, &terms, &options), || {}).await;
        assert_eq!(done.unwrap().htlcs, 1);
        assert_eq!(fake.network().records(OWN_KEY), left, "{version} {admin} {keep_failed}");
    }
}

async fn rebalance(
    payer: &LndPayer,
    job: (&NamedRequest, &Terms, &Options),
    after_attempt: impl Fn(),
) -> std::result::Result<crate::search::report::Report, debal_text::Failure> {
    let on_attempt = &mut |_: &_, _: &_, _: &_| after_attempt();
    Ok(execute_named(RunNode::new(payer), job, unix_s(), on_attempt, &mut |_| {}).await?.0.report)
}

#[tokio::test]
async fn an_inactive_channel_is_closing_only_while_its_peer_stays_connected() {
    let fake = node("0.21.6-beta").await;
    let payer = LndPayer::new(client(&fake));
    for (active, lifetime_s, uptime_s, is_closing, story) in [
        (true, 100, 90, false, "the channel is in use"),
        (false, 103, 93, false, "the peer has only just left"),
        (false, 106, 94, false, "the peer is offline"),
        (false, 107, 95, false, "a second is within the rounding"),
        (true, 200, 150, false, "the peer is back"),
        (false, 203, 153, false, "the close has only just begun"),
        (false, 206, 155, true, "the close is being negotiated"),
        (false, 207, 156, true, "the next reading comes soon"),
        (false, 5, 5, false, "lnd has restarted"),
    ] {
        fake.with(|node| {
            let channel = &mut node.channel(chan_id(0)).channel;
            channel.active = active;
            channel.lifetime = lifetime_s;
            channel.uptime = uptime_s;
        });
        let channels = crate::engine::Payer::channels(&payer).await.unwrap();
        assert_eq!([channels[0].closing, channels[1].closing], [is_closing, false], "{story}");
    }
}
