//! Credentials as hosts provide them, the doctor's causes, and the safeguards of a payment.

use crate::node::node_matrix::Situation;
use debal_test_support::wait_for;
use debal_tests::lnd_fake::{Fault, Interface, ListenerState};
use std::io::{Read as _, Write as _};
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _};
use std::os::unix::process::CommandExt as _;

const AGENT: &str = "lnd a a mainnet; agent debal lnddir=~/a grpc=@a";
const PAYING_COMMANDS: &[&str] = &["rebalance --to-half --max-ppm=1", "ring balance ring.txt"];

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_payment_keeps_its_network_in_a_shared_directory() {
    let steps = "lnd a a mainnet; lnd b a signet; default a; \
                 write a/lnd.conf bitcoin.signet=1 rpclisten=@b";
    let Situation { shell, nodes, .. } = Situation::new(steps).await;
    let (rebalance, ring) = PAYING_COMMANDS.split_at(1);

    shell.assert_all_print(ring, "--lnddir a", "node-b");
    shell.assert_all_print(PAYING_COMMANDS, "--lnddir a --network signet", "401 ppm");
    assert!(nodes[&'a'].calls().is_empty());

    nodes[&'b'].forget_calls();
    shell.assert_all_print(rebalance, "--lnddir a", "node-a");
    shell.assert_all_print(rebalance, "--lnddir a", "also serves signet");
    assert!(nodes[&'b'].calls().is_empty());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_node_of_another_network_gets_no_call_while_ours_is_down() {
    const MAINNET_DOWN: &str =
        "lnd a a mainnet; lnd b a signet; write a/lnd.conf bitcoin.signet=1 rpclisten=@b";
    const SIGNET_DOWN: &str = "lnd a a mainnet; lnd b a signet; default a; macaroon b baked; \
                               write a/lnd.conf bitcoin.signet=1 rpclisten=127.0.0.1:0; \
                               agent debal lnddir=~/a network=signet macaroon_path=~/baked";

    for (steps, command) in [
        (MAINNET_DOWN, "rebalance --to-half --max-ppm=1 --lnddir a"),
        (MAINNET_DOWN, "fees snapshot --lnddir a"),
        (SIGNET_DOWN, "ring balance ring.txt --lnddir a"),
        (SIGNET_DOWN, "rebalance --to-half --max-ppm=1 --lnddir a --network signet"),
        (SIGNET_DOWN, "doctor"),
    ] {
        let Situation { shell, nodes, .. } = Situation::new(steps).await;
        shell.assert_all_print(&[command], "", "cannot connect");
        assert!(nodes.values().all(|node| node.calls().is_empty()), "{command}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_refused_macaroon_is_not_sent_to_another_address() {
    let steps = "lnd a a mainnet; cert b a/tls.cert; default b; write a/lnd.conf rpclisten=@a; \
                 agent debal lnddir=~/a";
    let Situation { shell, nodes, .. } = Situation::new(steps).await;

    shell.assert_all_print(PAYING_COMMANDS, "--lnddir a", "macaroon");
    shell.assert_all_print(&["doctor"], "", "refused the macaroon");
    assert!(nodes[&'a'].calls().is_empty());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_payment_names_its_node_only_if_there_is_another() {
    let mut situation = Situation::new("lnd a .lnd mainnet; default a").await;
    assert!(!situation.shell.run("ring balance ring.txt").contains("Using the node"));

    situation.apply("agent debal grpc=@b");
    situation.apply("export LND_DIR .lnd");
    let output = situation.shell.run("ring balance ring.txt");
    assert!(
        output.starts_with("Using the node of ") && output.contains("node-a (02aaaa"),
        "{output}"
    );
    assert!(output.contains("Not used: the agent."), "{output}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_setup_of_a_ring_refuses_limits_that_it_would_ignore() {
    let Situation { shell, .. } = Situation::new(AGENT).await;
    for limit in ["--max-ppm 5", "--max-fee 5"] {
        shell.assert_all_print(&["ring keep ring.txt --write --yes"], limit, "caps.fee_max_ppm");
    }

    let config = std::fs::read_to_string(shell.home.path("debal/debal.toml")).unwrap();
    assert!(!config.contains("members"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_certificate_is_accepted_as_text_and_never_printed() {
    let steps = "macaroon a own; agent debal grpc=@a macaroon_path=~/own";
    let Situation { mut shell, nodes, .. } = Situation::new(steps).await;
    shell.assert_all_print(&["doctor", "fees snapshot"], "", "lightning.public_certificate");

    let pem = nodes[&'a'].certificate_pem();
    let config = std::fs::read_to_string(shell.home.path("debal/debal.toml")).unwrap();
    shell.create("debal", "debal.toml", &format!("{config}cert_path = {pem:?}\n"));
    shell.assert_all_print(&["doctor", "fees snapshot"], "", "node-a");

    shell.export("LND_CERT_PATH", pem);
    let options = format!("--grpc {} --macaroon own", nodes[&'a'].grpc());
    shell.assert_all_print(&["fees snapshot"], &options, "node-a");
    for line in ["agent --check", "set", "profit --help"] {
        assert!(!shell.run(line).contains("BEGIN"), "{line}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_doctor_probes_the_services_of_the_mode() {
    let Situation { shell, nodes, .. } = Situation::new(AGENT).await;
    let acting = "doctor --config debal/debal.toml --set rebalancing.mode=act";
    let output = shell.run(acting);
    assert!(
        output.contains("Connected")
            && !output.contains("lnd's invoicesrpc")
            && !output.contains("ERROR"),
        "{output}"
    );

    let invoices = "/invoicesrpc.Invoices/SubscribeSingleInvoice";
    for (line, method, expected) in [
        (acting, invoices, "ERROR lnd's invoicesrpc cannot be reached"),
        (acting, "/routerrpc.Router/TrackPaymentV2", "ERROR lnd's routerrpc"),
        (acting, "/walletrpc.WalletKit/EstimateFee", "warning lnd's walletrpc"),
        ("doctor", invoices, "warning lnd's invoicesrpc"),
    ] {
        nodes[&'a'].fail(method, 1, Fault::Bare500);
        shell.assert_all_print(&[line], "", expected);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn before_the_first_bake_the_checks_use_the_admin_macaroon() {
    let steps = "cert a a/tls.cert; macaroon a a/admin.macaroon; agent debal lnddir=~/a grpc=@a; \
                 write debal/debal.toml bake=true";
    let Situation { shell, nodes, .. } = Situation::new(steps).await;
    shell.assert_all_print(&["doctor"], "", "bakes its macaroon when it starts");
    shell.assert_all_print(&["agent --check"], "", "configuration is valid");

    nodes[&'a'].fail("", 1, Fault::Refuse("wallet locked"));
    shell.assert_all_print(&["doctor"], "", "lncli unlock");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_port_without_tls_is_named_with_or_without_its_scheme() {
    let Situation { shell, .. } = Situation::new("lnd a .lnd mainnet").await;
    let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap();
    std::thread::spawn(move || {
        let (mut stream, _) = listener.accept().unwrap();
        stream.write_all(b"HTTP/1.1 400 Bad Request\r\n\r\n").unwrap();
        let _ = stream.read_to_end(&mut Vec::new());
    });

    for scheme in ["http://", ""] {
        let output = shell.run(&format!("doctor --set lightning.rest={scheme}{address}"));
        assert!(output.contains("no-rest-tls") && !output.contains("cert"), "{output}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_forbidden_file_is_not_called_missing() {
    const NOBODY: u32 = 65_534;
    let Situation { mut shell, .. } = Situation::new(AGENT).await;
    let home = shell.home.path("");
    let set_mode = |name: &str, mode| {
        std::fs::set_permissions(home.join(name), std::fs::Permissions::from_mode(mode)).unwrap();
    };

    // Root can read everything, and another user may not be able to reach the build directory.
    let is_root = home.metadata().unwrap().uid() == 0;
    if is_root {
        let copy = home.join("program");
        if std::fs::hard_link(&shell.home.program, &copy).is_err() {
            std::fs::copy(&shell.home.program, &copy).unwrap();
        }
        shell.home.program = copy;
        set_mode("", 0o755);
    }

    for obstacle in ["a", "a/tls.cert", "a/data", "a/data/chain/bitcoin/mainnet/admin.macaroon"] {
        let mut command = shell.home.command();
        command.args(["doctor", "--json", "--config=debal/debal.toml"]);
        if is_root {
            command.uid(NOBODY).gid(NOBODY);
        }

        set_mode(obstacle, 0);
        let output = String::from_utf8(command.output().unwrap().stdout).unwrap();
        set_mode(obstacle, 0o755);
        let expected = format!("permission denied for {};", home.join(obstacle).display());
        assert!(output.contains(&expected), "{output}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_first_start_reports_no_outage_until_baking_has_failed() {
    let steps = "lnd a a mainnet; agent . lnddir=~/a grpc=@a; write debal.toml bake=true";
    let Situation { mut shell, nodes, .. } = Situation::new(steps).await;
    let agent = &mut shell.home;
    nodes[&'a'].set_listener(Interface::Grpc, ListenerState::Hang);
    agent.start_with(&[]);
    agent.until("status", |_| true);

    nodes[&'a'].set_listener(Interface::Grpc, ListenerState::Refuse);
    wait_for("the warning", agent.limit, || agent.log().contains("node_away"));
    assert!(!agent.log().contains("debal.macaroon"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_failure_names_every_address_that_was_tried_and_the_option_for_another() {
    let steps = "lnd a .lnd mainnet; write .lnd/lnd.conf rpclisten=@a; agent debal lnddir=~/.lnd";
    let Situation { shell, nodes, .. } = Situation::new(steps).await;
    nodes[&'a'].set_listener(Interface::Grpc, ListenerState::Refuse);

    for expected in ["127.0.0.1:0", &nodes[&'a'].grpc(), "use --grpc"] {
        shell.assert_all_print(&["ring check ring.txt", "doctor"], "", expected);
    }
}
