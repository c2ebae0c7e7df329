//! The library's errors and rings, and a daemon whose tasks panic.

use super::{Builder, Daemon, ErrorKind, EventKind, Mode};
use crate::supervisor::Task;
use debal_test_support::{needs, wait_for_async};
use debal_tests::cln_fake::{Fake, sample};
use debal_tests::lnd_lab::Lab;
use debal_web::{ControlClient, ControlRequest, Source as _};
use futures::future::join_all;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpListener;

pub(crate) const LIMIT: Duration = Duration::from_secs(180);

/// A data directory, and the webhook that its configuration names.
pub(crate) struct Operator {
    pub(crate) directory: tempfile::TempDir,
    notifications: Arc<Mutex<String>>,
    pub(crate) metrics: String,
    pub(crate) dashboard: String,
}

fn free_address() -> String {
    format!("127.0.0.1:{}", debal_lightning::ports::reserve().unwrap())
}

async fn receive_webhooks(listener: TcpListener, received: Arc<Mutex<String>>) {
    while let Ok((mut stream, _)) = listener.accept().await {
        let mut request = Vec::new();
        while !request.ends_with(b"}") && stream.read_buf(&mut request).await.unwrap_or(0) > 0 {}
        received.lock().unwrap().push_str(&String::from_utf8_lossy(&request));
        let _ = stream.write_all(b"HTTP/1.1 204 No Content\r\n\r\n").await;
    }
}

impl Operator {
    pub(crate) async fn new() -> Self {
        let directory = tempfile::tempdir().unwrap();
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let config =
            format!("[tell.webhook]\nurl = \"http://{}/\"\n", listener.local_addr().unwrap());
        std::fs::write(directory.path().join("debal.toml"), config).unwrap();
        let notifications = Arc::default();
        tokio::spawn(receive_webhooks(listener, Arc::clone(&notifications)));
        Self { directory, notifications, metrics: free_address(), dashboard: free_address() }
    }

    pub(crate) fn builder(&self) -> Builder {
        Daemon::builder()
            .config_file(self.directory.path().join("debal.toml"))
            .set("metrics_listen", &self.metrics)
            .set("web.listen", &self.dashboard)
    }

    pub(crate) async fn is_notified(&self, text: &str) {
        wait_for_async(text, LIMIT, async || self.notifications.lock().unwrap().contains(text))
            .await;
    }

    async fn make_panic(&self, daemon: Daemon, task: Task) {
        let supervisor = daemon.services.supervisor.clone();
        wait_for_async(task.name(), LIMIT, async || supervisor.started().contains(&task)).await;
        let mut events = daemon.events();
        supervisor.inject_panic(task);
        let text = format!("the {} has stopped: internal error (injected)", task.name());
        while events.next().await.unwrap().kind != EventKind::TaskFailed {}
        self.is_notified(&text).await;
        assert_eq!(daemon.api.manager.is_healthy(), !task.is_core());
        if task.is_core() {
            assert_eq!(daemon.run().await.unwrap_err().to_string(), text);
        } else {
            daemon.request_rebalance().await.unwrap();
            let socket = ControlClient::new(self.directory.path().join(crate::store::SOCKET_NAME));
            assert!(
                socket.ask(ControlRequest::Status).await.unwrap()["warnings"]
                    .to_string()
                    .contains(&text)
            );
            daemon.stop().await;
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_panic_of_each_task_is_notified_and_that_of_a_core_task_ends_the_daemon() {
    use Task::*;
    let tasks = [
        Manager,
        Limits,
        Watchdog,
        Marker,
        Cycles,
        Membership,
        DirectLink,
        ControlSocket,
        Card,
        Dashboard,
        Notifications,
        Baking,
        History,
        Books,
        Pruning,
        Metrics,
    ];
    join_all(tasks.map(async |task| {
        let fake = Fake::start(sample());
        let operator = Operator::new().await;
        let builder = operator.builder().mode(Mode::Act);
        let builder = match task {
            Baking => builder
                .lnd(fake.directory())
                .set("lightning.grpc", free_address())
                .set("lightning.bake", true),
            _ => builder.core_lightning(fake.socket()),
        };
        operator.make_panic(builder.start().await.unwrap(), task).await;
    }))
    .await;
}

#[needs(lnd)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_panic_of_each_task_of_a_group_ends_the_daemon() {
    use Task::*;
    let lab = Lab::start(&debal_tests::lnd_lab::programs().unwrap());
    let (directory, port) = lab.directory_and_port(0);
    for task in [Planner, GroupSession, GroupMessages, GroupDialer, GroupMarker] {
        let operator = Operator::new().await;
        let builder = operator
            .builder()
            .lnd(&directory)
            .set("lightning.network", "regtest")
            .set("lightning.grpc", format!("127.0.0.1:{port}"));
        let daemon = builder.start().await.unwrap();
        daemon.create_group("test").await.unwrap();
        operator.make_panic(daemon, task).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_error_has_the_kind_of_its_cause() {
    let fake = Fake::start(sample());
    let operator = Operator::new().await;
    let builder = operator.builder().core_lightning(fake.socket());
    let kind = async |builder: Builder| builder.start().await.err().map(|error| error.kind());
    assert_eq!(kind(builder.clone().theta(7.0)).await, Some(ErrorKind::Config));

    let daemon = builder.clone().start().await.unwrap();
    assert_eq!(kind(builder).await, Some(ErrorKind::Locked));
    daemon.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_ring_of_the_builder_is_selected_by_its_name() {
    let with_partner = |number: u8| [sample().key, format!("02{number:064x}")];
    let fake = Fake::start(sample());
    let operator = Operator::new().await;
    let builder = operator.builder().core_lightning(fake.socket());
    let builder = builder.ring("east", with_partner(1)).ring("west", with_partner(2));
    let daemon = builder.start().await.unwrap();

    // No partner answers, so neither ring has a group to invite to.
    for name in ["east", "west"] {
        wait_for_async(name, LIMIT, async || {
            matches!(daemon.group(name).invite(LIMIT).await, Err(super::Error::Refused { .. }))
        })
        .await;
    }

    let unknown = daemon.group("north").invite(LIMIT).await.unwrap_err().to_string();
    assert!(unknown.contains("east, west"), "{unknown}");
    daemon.stop().await;
}
