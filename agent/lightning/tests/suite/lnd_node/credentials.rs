//! Certificates, macaroons, and the allow-list seen from the node's side.

use crate::lnd_node::writes::update;
use crate::lnd_node::{BOTH, config, limits, only, only_with, usual};
use base64::prelude::{BASE64_STANDARD, BASE64_URL_SAFE_NO_PAD, Engine as _};
use debal_lightning::lnd::{
    Address, Certificate, CertificateProblem, Config, Error, Grant, HistoryQuery, Lnd, LndConfig,
    Macaroon, Permission, Prefer, StatusAction, Transport, allow_list, audit,
};
use debal_tests::lnd_fake::{
    CertificateOptions, Fake, LEAST_PRIVILEGE_METHODS, PEERS, Sample, chan_id, sample,
};

fn problem(result: Result<debal_lightning::lnd::Identity, Error>) -> CertificateProblem {
    match result {
        Err(Error::Certificate(problem)) => problem,
        other => panic!("expected a refused certificate: {other:?}"),
    }
}

async fn shaped(shape: CertificateOptions) -> Fake {
    Fake::start_with(sample(&Sample::default()), shape).await
}

#[tokio::test]
async fn only_the_pinned_certificate_is_accepted() {
    let fake = usual().await;
    let stranger = usual().await;
    for transport in BOTH {
        let pinned = Certificate::from_pem(stranger.certificate_pem().as_bytes()).unwrap();
        let settings =
            Config { certificate: pinned, ..config(&fake, fake.least_privilege_macaroon()) };
        let lnd = only_with(&fake, transport, settings);
        assert_eq!(problem(lnd.get_info().await), CertificateProblem::Different);
    }
    assert!(fake.calls().is_empty());
}

#[tokio::test]
async fn the_pinned_certificate_must_be_valid_now_and_name_the_host() {
    let old = shaped(CertificateOptions {
        from_year: 2000,
        until_year: 2001,
        ..CertificateOptions::default()
    })
    .await;
    let new = shaped(CertificateOptions { from_year: 2098, ..CertificateOptions::default() }).await;
    let elsewhere = shaped(CertificateOptions {
        names: vec!["node.example".into()],
        ..CertificateOptions::default()
    })
    .await;
    for transport in BOTH {
        let expired = problem(only(&old, transport).get_info().await);
        assert_eq!(expired, CertificateProblem::Expired { until_s: 978_307_200 });
        let early = problem(only(&new, transport).get_info().await);
        assert_eq!(early, CertificateProblem::NotYetValid { from_s: 4_039_372_800 });
        let unnamed = problem(only(&elsewhere, transport).get_info().await);
        assert_eq!(unnamed, CertificateProblem::Name { host: "127.0.0.1".into() });
    }
    for fake in [&old, &new, &elsewhere] {
        assert!(fake.calls().is_empty());
    }
}

#[tokio::test]
async fn a_copy_of_the_certificate_without_its_key_is_refused() {
    let fake = usual().await;
    let copied = Some(fake.certificate_pem().to_owned());
    let impostor = shaped(CertificateOptions { copied, ..CertificateOptions::default() }).await;
    for transport in BOTH {
        let lnd = only_with(&impostor, transport, config(&fake, fake.least_privilege_macaroon()));
        let found = problem(lnd.get_info().await);
        assert!(matches!(found, CertificateProblem::Handshake(_)), "{found}");
    }
    assert!(impostor.calls().is_empty());
}

#[tokio::test]
async fn a_certificate_that_the_node_renewed_is_read_again_from_its_file() {
    let old = usual().await;
    let new = usual().await;
    let file = std::env::temp_dir().join(format!("debal-lnd-{}.cert", std::process::id()));
    for transport in BOTH {
        std::fs::write(&file, old.certificate_pem()).unwrap();
        let certificate = Certificate::read(&file).unwrap();
        let settings = Config { certificate, ..config(&new, new.least_privilege_macaroon()) };
        let lnd = only_with(&new, transport, settings);
        assert_eq!(problem(lnd.get_info().await), CertificateProblem::Different);
        std::fs::write(&file, new.certificate_pem()).unwrap();
        lnd.get_info().await.unwrap();
    }
    std::fs::remove_file(file).unwrap();
}

#[tokio::test]
async fn a_certificate_may_be_one_that_an_authority_signed_for_this_name() {
    let signed =
        shaped(CertificateOptions { authority: false, ..CertificateOptions::default() }).await;
    let stranger =
        shaped(CertificateOptions { authority: false, ..CertificateOptions::default() }).await;
    let list = std::env::temp_dir().join(format!("debal-lnd-{}.list", std::process::id()));
    std::fs::write(&list, signed.certificate_pem()).unwrap();
    for transport in BOTH {
        let trusting = |fake: &Fake| {
            let certificate = Certificate::signed_by(&list).unwrap();
            let settings = Config { certificate, ..config(fake, fake.least_privilege_macaroon()) };
            only_with(fake, transport, settings)
        };
        trusting(&signed).get_info().await.unwrap();
        let refused = problem(trusting(&stranger).get_info().await);
        assert!(matches!(refused, CertificateProblem::Handshake(_)), "{refused}");
    }
    std::fs::remove_file(list).unwrap();
}

#[tokio::test]
async fn the_other_port_is_named_where_the_wrong_one_was_given() {
    let fake = usual().await;
    let settings = || config(&fake, fake.least_privilege_macaroon());
    let grpc = Config { grpc: Some(fake.rest().parse().unwrap()), ..settings() };
    let why = Lnd::new(grpc).unwrap().get_info().await.unwrap_err().to_string();
    assert!(why.contains("does not speak gRPC; is that the REST port? Use --rest"), "{why}");
    let rest = Config { rest: Some(fake.grpc().parse().unwrap()), ..settings() };
    let why = Lnd::new(rest).unwrap().get_info().await.unwrap_err().to_string();
    assert!(why.contains("does not speak REST; is that the gRPC port? Use --grpc"), "{why}");
}

#[tokio::test]
async fn a_host_name_of_the_certificate_is_accepted() {
    let fake = usual().await;
    let port = |address: String| address.rsplit_once(':').unwrap().1.parse().unwrap();
    for transport in BOTH {
        let settings = config(&fake, fake.least_privilege_macaroon());
        let host = "localhost".to_owned();
        let settings = match transport {
            Transport::Grpc => {
                Config { grpc: Some(Address { host, port: port(fake.grpc()) }), ..settings }
            }
            Transport::Rest => {
                Config { rest: Some(Address { host, port: port(fake.rest()) }), ..settings }
            }
        };
        Lnd::new(settings).unwrap().get_info().await.unwrap();
    }
}

#[tokio::test]
async fn wrong_expired_and_narrow_macaroons_are_denied_by_name() {
    let fake = usual().await;
    let expired = fake.admin_macaroon();
    fake.expire(&expired);
    let narrow = fake.bake(&[("info", "read"), ("offchain", "read")]);
    for transport in BOTH {
        for bytes in [vec![2, 3, 4], expired.clone()] {
            let lnd = only_with(&fake, transport, config(&fake, bytes));
            let denied = lnd.get_info().await;
            let Err(Error::Denied { method, permission, .. }) = denied else {
                panic!("{transport}: {denied:?}")
            };
            assert_eq!(method, "/lnrpc.Lightning/GetInfo");
            assert_eq!(permission, Permission::InfoRead);
        }
        // Reading works without the permission to write: a dry run does.
        let lnd = only_with(&fake, transport, config(&fake, narrow.clone()));
        assert_eq!(lnd.list_channels().await.unwrap().len(), 3);
        let denied = lnd.update_channel_policy(&update(0)).await;
        assert!(matches!(denied, Err(Error::Denied { .. })), "{transport}: {denied:?}");
        assert_eq!(fake.with(|node| node.policy(chan_id(0)).fee_rate_milli_msat), 500);
    }
}

#[test]
fn a_macaroon_is_found_where_the_printed_line_may_have_saved_it() {
    let directory = std::env::temp_dir().join(format!("debal-lnd-{}", std::process::id()));
    let usual = directory.join("data/chain/bitcoin/regtest");
    std::fs::create_dir_all(&usual).unwrap();
    std::fs::write(usual.join("admin.macaroon"), [1]).unwrap();
    std::fs::write(directory.join("debal.macaroon"), [2]).unwrap();
    let (path, _) = Macaroon::find(&directory, "regtest").unwrap();
    std::fs::remove_dir_all(&directory).unwrap();
    assert_eq!(path, directory.join("debal.macaroon"), "before the one that may do everything");
}

#[tokio::test]
async fn no_error_or_debug_text_shows_the_macaroon() {
    let fake = usual().await;
    let secret = [0xc0, 0xff, 0xee].repeat(20);
    let hex = "c0ffee".repeat(20);
    for transport in BOTH {
        let lnd = only_with(&fake, transport, config(&fake, secret.clone()));
        let error = lnd.get_info().await.unwrap_err();
        let shown = format!("{error} {error:?} {lnd:?} {:?}", config(&fake, secret.clone()));
        assert!(!shown.contains(&hex) && !shown.contains("192, 255, 238"), "{shown}");
    }
}

#[tokio::test]
async fn the_audit_tells_least_from_admin_without_asking_the_node() {
    let fake = usual().await;
    let least = Macaroon::from_bytes(fake.least_privilege_macaroon()).unwrap().grants().unwrap();
    assert_eq!(least.len(), 14);
    let found = audit(&least);
    assert!(found.missing.is_empty() && found.excess.is_empty(), "{found:?}");

    let admin = only_with(&fake, Transport::Grpc, config(&fake, fake.admin_macaroon()));
    let found = admin.audit().unwrap();
    assert!(found.missing.is_empty());
    assert!(found.excess.contains(&"offchain:write".to_owned()));
    assert!(found.excess.contains(&"macaroon:generate".to_owned()));
    assert!(fake.calls().is_empty());
    let grant = Grant { entity: "uri".into(), action: "/lnrpc.Lightning/SendCoins".into() };
    assert_eq!(audit(&[grant]).excess, ["uri:/lnrpc.Lightning/SendCoins"]);
}

#[tokio::test]
async fn everything_the_client_can_do_stays_on_the_allow_list() {
    let fake = usual().await;
    let allowed: Vec<&str> = allow_list().collect();
    assert!(
        LEAST_PRIVILEGE_METHODS.iter().all(|name| allowed.contains(name)) && allowed.len() == 16
    );
    for transport in BOTH {
        let lnd = only_with(&fake, transport, config(&fake, fake.admin_macaroon()));
        let _ = lnd.get_info().await.unwrap();
        let _ = lnd.list_channels().await.unwrap();
        let _ = lnd.get_chan_info(chan_id(0)).await.unwrap();
        let _ = lnd.get_node_info(&PEERS[0].parse().unwrap(), true).await.unwrap();
        let _ = lnd.describe_graph().await.unwrap();
        let history = HistoryQuery::between(0, 1_800_000_000);
        let _ = lnd.forwarding_history(history).collect().await.unwrap();
        let _ = lnd.get_transactions(0, -1).await.unwrap();
        let _ = lnd.closed_channels().await.unwrap();
        let _ = lnd.estimate_fee(2).await.unwrap();
        lnd.update_channel_policy(&update(0)).await.unwrap();
        lnd.update_chan_status(&update(0).point, StatusAction::Auto).await.unwrap();
        let _ = lnd.subscribe_htlc_events().await.unwrap();
        let mut seen: Vec<String> = fake.calls().into_iter().map(|call| call.method).collect();
        seen.sort();
        seen.dedup();
        let mut expected: Vec<String> = allowed.iter().map(ToString::to_string).collect();
        // Macaroons may list these, but the client has no call for them.
        let unused = ["/GetState", "/FeeReport", "/GetNetworkInfo", "/CheckMacaroonPermissions"];
        expected.retain(|name| !unused.iter().any(|suffix| name.ends_with(suffix)));
        expected.sort();
        assert_eq!(seen, expected, "{transport}");
        fake.forget_calls();
    }
}

#[tokio::test]
async fn a_client_needs_an_address_and_uses_the_only_one_it_has() {
    let fake = usual().await;
    let settings = config(&fake, fake.least_privilege_macaroon());
    assert!(matches!(Lnd::new(settings), Err(Error::Invalid(_))));
    let settings = Config {
        rest: Some(fake.rest().parse().unwrap()),
        prefer: Prefer::Grpc,
        limits: limits(),
        ..config(&fake, fake.least_privilege_macaroon())
    };
    assert_eq!(Lnd::new(settings).unwrap().transport(), Transport::Rest);
}

fn settings_in(fake: &Fake, directory: &std::path::Path) -> LndConfig {
    let directory = Some(directory.to_owned());
    LndConfig { directory, grpc: Some(fake.grpc()), ..LndConfig::default() }
}

async fn connects(settings: &LndConfig) -> bool {
    Lnd::new(settings.config(Prefer::Grpc).unwrap()).unwrap().get_info().await.is_ok()
}

#[tokio::test]
async fn a_macaroon_is_read_as_hex_or_base64_from_a_file_or_in_its_place() {
    let fake = usual().await;
    let directory = tempfile::tempdir().unwrap();
    std::fs::write(directory.path().join("tls.cert"), fake.certificate_pem()).unwrap();
    let macaroon = fake.least_privilege_macaroon();
    for text in [hex::encode(&macaroon), BASE64_STANDARD.encode(&macaroon)] {
        let mut settings = settings_in(&fake, directory.path());
        std::fs::write(directory.path().join("debal.macaroon"), format!("{text}\n")).unwrap();
        assert!(connects(&settings).await);
        settings.macaroon = Some(text.clone().into());
        assert!(connects(&settings).await);
        assert!(!format!("{settings:?}").contains(&text[20..40]));
    }
}

#[tokio::test]
async fn an_lndconnect_uri_needs_no_file_and_is_never_printed() {
    let fake = usual().await;
    let pem = fake.certificate_pem().lines().filter(|line| !line.starts_with("-----"));
    let der = BASE64_STANDARD.decode(pem.collect::<String>()).unwrap();
    let [certificate, macaroon] =
        [der, fake.least_privilege_macaroon()].map(|bytes| BASE64_URL_SAFE_NO_PAD.encode(bytes));
    let uri = |start: String| Some(format!("{start}?cert={certificate}&macaroon={macaroon}"));
    let grpc = uri(format!("lndconnect://{}", fake.grpc()));
    let rest = uri(format!("lndconnect://{}", fake.rest()));
    assert!(connects(&LndConfig { grpc, ..LndConfig::default() }).await);
    assert!(connects(&LndConfig { rest, ..LndConfig::default() }).await);

    let settings = LndConfig { grpc: uri("lndconnect://a b".to_owned()), ..LndConfig::default() };
    let mistyped = Address::parse(&uri("lndconect://a:1".to_owned()).unwrap(), 1).unwrap_err();
    let printed = format!("{settings:?} {} {mistyped}", settings.config(Prefer::Grpc).unwrap_err());
    assert!(!printed.contains(&macaroon[20..40]), "{printed}");
}

#[tokio::test]
async fn files_that_appear_late_or_are_replaced_are_read() {
    let fake = usual().await;
    for transport in BOTH {
        let directory = tempfile::tempdir().unwrap();
        let settings = settings_in(&fake, directory.path());
        assert!(settings.config(Prefer::Grpc).is_err());
        let config = settings.config_awaiting_files(Prefer::Grpc).unwrap();
        let lnd = only_with(&fake, transport, Config { grpc: None, ..config });
        let error = lnd.get_info().await.unwrap_err().to_string();
        assert!(error.contains("no debal.macaroon"), "{error}");
        let file = directory.path().join("debal.macaroon");
        let first = fake.bake(&[("info", "read")]);
        std::fs::write(&file, &first).unwrap();
        assert!(matches!(problem(lnd.get_info().await), CertificateProblem::Unreadable(_)));
        std::fs::write(directory.path().join("tls.cert"), fake.certificate_pem()).unwrap();
        lnd.get_info().await.unwrap();

        fake.expire(&first);
        assert!(matches!(lnd.get_info().await, Err(Error::Denied { .. })));
        std::fs::write(&file, fake.least_privilege_macaroon()).unwrap();
        lnd.get_info().await.unwrap();
    }
}
