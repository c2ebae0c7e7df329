//! The commands and health checks of a daemon whose pass hangs.

use crate::daemon::tests::{LIMIT, Operator};
use crate::store::DataDir;
use debal_test_support::wait_for_async;
use debal_tests::cln_fake::{Fake, sample};
use std::process::ExitCode;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

async fn get(address: &str, path: &str) -> String {
    let mut stream = TcpStream::connect(address).await.unwrap();
    let request = format!("GET {path} HTTP/1.1\r\nHost: {address}\r\nConnection: close\r\n\r\n");
    stream.write_all(request.as_bytes()).await.unwrap();
    let mut response = String::new();
    stream.read_to_string(&mut response).await.unwrap();
    response
}

impl Operator {
    async fn is_healthy(&self) -> bool {
        get(&self.dashboard, "/health").await.starts_with("HTTP/1.1 200")
    }

    fn run(&self, command: &str) -> ExitCode {
        let target = ["--data-dir", self.directory.path().to_str().unwrap()];
        super::run(["debal"].into_iter().chain(command.split(' ')).chain(target).map(Into::into))
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_pass_that_hangs_shows_everywhere_and_a_pause_is_still_stored() {
    let fake = Fake::start(sample());
    let operator = Operator::new().await;
    let builder = operator.builder().core_lightning(fake.socket());
    let rules = operator.directory.path().join("fees.conf");
    std::fs::write(&rules, "[default]\nstrategy = ignore\n").unwrap();
    let builder = builder.set("fees.rules", rules.display());
    let daemon = builder.set("rebalancing.interval_s", 1).start().await.unwrap();
    // Every pass with fee rules waits for this lock.
    let hang = daemon.api().manager.lock_policies().await;
    wait_for_async("/health to fail", LIMIT, async || !operator.is_healthy().await).await;
    operator.is_notified("A pass is overdue").await;
    let metrics = get(&operator.metrics, "/metrics").await;
    let overdue = metrics.lines().find_map(|line| line.strip_prefix("debal_pass_overdue_seconds "));
    assert_ne!(overdue.unwrap(), "0");
    assert_eq!(operator.run("status"), ExitCode::SUCCESS);
    assert_eq!(operator.run("status --check"), ExitCode::FAILURE);
    assert!(daemon.request_rebalance().await.unwrap_err().to_string().contains("overdue"));

    // The commands also respond while the manager hangs with the budget's lock.
    daemon.api().manager.approvals().book(|_| {
        assert_eq!(operator.run("status"), ExitCode::FAILURE);
        assert_eq!(operator.run("pause"), ExitCode::SUCCESS);
    });
    assert!(DataDir::new(operator.directory.path()).is_paused() && daemon.status().paused);

    drop(hang);
    wait_for_async("/health to pass", LIMIT, async || operator.is_healthy().await).await;
    daemon.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn passes_that_keep_failing_beside_a_working_node_are_unhealthy() {
    let fake = Fake::start(sample());
    fake.intercept(|method, _| (method == "listpeerchannels").then(|| "unreadable".into()));
    let operator = Operator::new().await;
    let builder = operator.builder().core_lightning(fake.socket());
    let daemon = builder.set("rebalancing.interval_s", 1).start().await.unwrap();
    wait_for_async("the failures to count", LIMIT, async || {
        let problem = daemon.api().manager.status().unhealthy;
        problem.is_some_and(|text| text.starts_with("Every pass has failed"))
    })
    .await;
    assert_eq!(operator.run("status --check"), ExitCode::FAILURE);

    fake.intercept(|_, _| None);
    wait_for_async("a pass to succeed", LIMIT, async || daemon.api().manager.is_healthy()).await;
    daemon.stop().await;
}
