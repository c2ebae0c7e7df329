//! Tests every service against a local mock server.

use super::*;
use crate::ControlRequest;
use debal_liquidity::status::{Status, todo::Findings};
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpListener;
use tokio::task::JoinHandle;

/// Starts a server that answers one request with `status`, and returns that request.
async fn server(status: &'static str) -> (String, JoinHandle<(String, Value)>) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let received = tokio::spawn(async move { respond(&listener, |_| status, "the cause").await });
    (format!("http://{address}"), received)
}

/// Responds to one request, and returns its head and body.
async fn respond(
    listener: &TcpListener,
    status: impl Fn(&Value) -> &'static str,
    text: &str,
) -> (String, Value) {
    let (stream, _) = listener.accept().await.unwrap();
    let mut stream = BufReader::new(stream);
    let mut head = String::new();
    let mut length = 0;
    loop {
        let start = head.len();
        stream.read_line(&mut head).await.unwrap();
        let line = head[start..].trim().to_lowercase();
        if line.is_empty() {
            break;
        }
        if let Some(value) = line.strip_prefix("content-length:") {
            length = value.trim().parse().unwrap();
        }
    }
    let mut body = vec![0; length];
    stream.read_exact(&mut body).await.unwrap();
    let body = serde_json::from_slice(&body).unwrap();
    let answer =
        format!("HTTP/1.1 {}\r\ncontent-length: {}\r\n\r\n{text}", status(&body), text.len());
    stream.write_all(answer.as_bytes()).await.unwrap();
    (head, body)
}

fn config(value: Value) -> NotifyConfig {
    serde_json::from_value(value).unwrap()
}

async fn send_test_message(value: Value) -> Result<(), SendError> {
    let mut results = Notifier::new(config(value)).unwrap().test().await;
    assert_eq!(results.len(), 1);
    results.remove(0).1
}

#[tokio::test]
async fn telegram_ntfy_and_webhooks_receive_their_own_formats() {
    let (url, received) = server("200 OK").await;
    let to = json!({ "telegram": { "token": "12:ab", "chat": -100, "api": url } });
    assert_eq!(send_test_message(to).await, Ok(()));
    let (head, body) = received.await.unwrap();
    assert!(head.starts_with("POST /bot12:ab/sendMessage HTTP/1.1\r\n"), "{head}");
    assert_eq!(body["chat_id"], "-100");
    assert!(body["text"].as_str().unwrap().starts_with("DEBAL: test message\n"), "{body}");

    let (url, received) = server("200 OK").await;
    let to = json!({ "ntfy": { "url": format!("{url}/my-topic"), "token": "tk_1" } });
    assert_eq!(send_test_message(to).await, Ok(()));
    let (head, body) = received.await.unwrap();
    assert!(head.starts_with("POST / HTTP/1.1\r\n"), "{head}");
    assert!(head.to_lowercase().contains("authorization: bearer tk_1"), "{head}");
    assert_eq!((&body["topic"], &body["priority"]), (&json!("my-topic"), &json!(3)));

    let (url, received) = server("204 No Content").await;
    assert_eq!(
        send_test_message(json!({ "webhook": { "url": format!("{url}/a?b=c") } })).await,
        Ok(())
    );
    let (head, body) = received.await.unwrap();
    assert!(head.starts_with("POST /a?b=c HTTP/1.1\r\n"), "{head}");
    assert_eq!((&body["weight"], &body["text"]), (&json!("notice"), &body["content"]));
}

struct AgentWithShortage;

#[async_trait::async_trait]
impl Source for AgentWithShortage {
    async fn ask(&self, _: ControlRequest) -> crate::Answer {
        Ok(json!({ "node": "02ab", "alias": "shop\r\n", "can_receive_msat": 1_000,
            "capacity_warnings": [{ "id": "w1",
            "direction": "receive", "available_sat": 1, "amount_sat": 7, "channels": ["1x2x3"],
            "exhausted": false, "state": "Low", "remedy": "Swap" }] }))
    }
}

#[tokio::test]
async fn a_webhook_gets_the_node_and_a_warnings_fields_also_in_quiet_hours() {
    let (url, received) = server("200 OK").await;
    let settings = config(json!({ "quiet": "00:00-23:59", "webhook": { "url": url } }));
    tokio::spawn(Notifier::new(settings).unwrap().run(Arc::new(AgentWithShortage)));
    let (_, body) = received.await.unwrap();
    let fields = ["title", "node", "id", "direction", "amount_sat", "channels"];
    let expected = json!(["DEBAL: warning from shop", "02ab", "w1", "receive", 7, ["1x2x3"]]);
    assert_eq!(json!(fields.map(|name| &body[name])), expected);
}

#[tokio::test]
async fn a_refusal_names_its_cause_and_no_secret() {
    let (url, _received) = server("401 Unauthorized").await;
    let to = json!({ "telegram": { "token": "12:secret", "chat": "1", "api": url } });
    let error = send_test_message(to.clone()).await.unwrap_err().to_string();
    assert_eq!(error, "refused with 401 Unauthorized: the cause");
    assert!(!format!("{:?}", config(to)).contains("secret"));
    let no_topic = send_test_message(json!({ "ntfy": { "url": "https://ntfy.invalid" } })).await;
    assert!(no_topic.unwrap_err().to_string().contains("needs a topic"));
}

#[tokio::test]
async fn a_failed_connection_names_the_host_and_port_but_not_the_rest_of_the_url() {
    // The socket is bound but does not listen, so connections to it are refused.
    let socket = tokio::net::TcpSocket::new_v4().unwrap();
    socket.bind("127.0.0.1:0".parse().unwrap()).unwrap();
    let address = socket.local_addr().unwrap();
    let webhook = json!({ "url": format!("http://me:secret@{address}/secret?secret") });

    for proxy in [None, Some(address.to_string())] {
        let error = send_test_message(json!({ "proxy": proxy, "webhook": webhook }))
            .await
            .unwrap_err()
            .text;
        assert!(error.starts_with(&format!("cannot connect to {address}")), "{error}");
        assert!(!error.contains("secret"), "{error}");
        assert!(proxy.is_some() || error.contains("refused"), "{error}");
        assert_eq!(error.contains("tell.proxy"), proxy.is_some(), "{error}");
    }
}

#[tokio::test]
async fn a_redirect_is_not_followed() {
    let (url, _received) = server("307 Temporary Redirect\r\nlocation: /elsewhere").await;
    let error = send_test_message(json!({ "webhook": { "url": url } })).await.unwrap_err();
    assert!(error.text.starts_with("refused with 307"), "{error}");
}

#[tokio::test]
async fn an_invalid_proxy_is_not_bypassed() {
    let (url, _received) = server("200 OK").await;
    for proxy in ["", ":9050", "127.0.0.1", "socks5://127.0.0.1:9050", "a b:1", "a%20b:1"] {
        let result = send_test_message(json!({ "proxy": proxy, "webhook": { "url": url } })).await;
        assert_eq!(result.unwrap_err().text, "tell.proxy must be HOST:PORT", "{proxy}");
    }
}

#[tokio::test]
async fn a_token_replaces_the_login_in_the_url() {
    let (url, received) = server("200 OK").await;
    let webhook = json!({ "url": url.replace("//", "//me:pw@"), "token": "tk_1" });
    assert_eq!(send_test_message(json!({ "webhook": webhook })).await, Ok(()));
    let (head, _) = received.await.unwrap();
    assert!(head.contains("Bearer tk_1") && !head.contains("Basic"), "{head}");
}

/// Starts a mail server that accepts everything, and returns what it has received.
async fn mail_server(logins: &'static str) -> (String, JoinHandle<String>) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let received = tokio::spawn(async move {
        let (stream, _) = listener.accept().await.unwrap();
        let mut stream = BufReader::new(stream);
        stream.write_all(b"220 test\r\n").await.unwrap();
        let mut all = String::new();
        let mut is_in_data = false;
        loop {
            let start = all.len();
            stream.read_line(&mut all).await.unwrap();
            let line = all[start..].trim_end().to_owned();
            let answer = match line.split(' ').next().unwrap() {
                "." => "250 taken",
                _ if is_in_data => continue,
                "EHLO" => &format!("250-test\r\n250 AUTH {logins}"),
                "AUTH" if line == "AUTH LOGIN" => "334 VXNlcm5hbWU6",
                "bWU=" => "334 UGFzc3dvcmQ6",
                "AUTH" => "235 welcome",
                "DATA" => "354 go on",
                "QUIT" => "221 bye",
                _ => "250 fine",
            };
            is_in_data = line == "DATA";
            stream.write_all(format!("{answer}\r\n").as_bytes()).await.unwrap();
            if line == "QUIT" {
                return all;
            }
        }
    });
    (address.to_string(), received)
}

#[tokio::test]
async fn a_mail_is_submitted_with_login_and_headers() {
    let (server, received) = mail_server("LOGIN PLAIN").await;
    let to = json!({ "mail": { "server": server, "security": "none", "user": "me",
        "password": "pw", "from": "node@example.org", "to": "me@example.org" } });
    assert_eq!(send_test_message(to).await, Ok(()));
    let received = received.await.unwrap();
    assert!(received.contains("AUTH PLAIN AG1lAHB3\r\n"), "{received}");
    assert!(received.contains("MAIL FROM:<node@example.org>\r\nRCPT TO:<me@example.org>\r\n"));
    assert!(received.contains("Subject: DEBAL: test message\r\n"), "{received}");
    assert!(
        received.contains("\r\n\r\nThis is a test notification") && received.contains("\r\nDate: ")
    );
    assert!(received.lines().all(|line| line.len() <= 90));
    let id = received.lines().find_map(|line| line.strip_prefix("Message-ID: <")).unwrap();
    assert!(id.ends_with("@example.org>"), "{id}");
}

#[tokio::test]
async fn a_mail_server_without_plain_is_logged_into_by_login() {
    let to = |server: String| {
        json!({ "mail": { "server": server, "security": "none", "user": "me",
            "password": "pw", "from": "node@example.org", "to": "me@example.org" } })
    };
    let (server, received) = mail_server("LOGIN XOAUTH2").await;
    assert_eq!(send_test_message(to(server)).await, Ok(()));
    assert!(received.await.unwrap().contains("AUTH LOGIN\r\nbWU=\r\ncHc=\r\n"));
    let (server, received) = mail_server("XOAUTH2").await;
    assert!(
        send_test_message(to(server))
            .await
            .unwrap_err()
            .to_string()
            .contains("neither AUTH PLAIN nor")
    );
    received.abort();
}

#[tokio::test]
async fn a_login_in_the_url_is_sent_as_basic_authorization() {
    for service in ["ntfy", "webhook"] {
        let (url, received) = server("200 OK").await;
        let url = url.replace("//", "//me:p%40ss@") + "/node?auth=1";
        assert_eq!(send_test_message(json!({ service: { "url": url } })).await, Ok(()));
        let (head, _) = received.await.unwrap();
        assert!(head.contains("authorization: Basic bWU6cEBzcw==\r\n"), "{head}");
        assert!(head.contains("?auth=1 HTTP") && head.contains("host: 127.0.0.1:"), "{head}");
    }
}

#[tokio::test]
async fn no_request_is_made_while_a_service_asks_to_wait() {
    let (url, _received) = server("429 Too Many Requests\r\nretry-after: 3000").await;
    let notifier = Notifier::new(config(json!({ "webhook": { "url": url } }))).unwrap();
    let error = async || notifier.test().await.remove(0).1.unwrap_err().to_string();
    assert!(error().await.contains("429"));
    assert!(error().await.starts_with("rate limited"));
    assert!(notifier.pauses.left("webhook").unwrap() > Duration::from_secs(2_000));
}

#[tokio::test]
async fn the_proxy_resolves_the_host_name_and_carries_the_request() {
    let (url, received) = server("200 OK").await;
    let address = url.strip_prefix("http://").unwrap().to_owned();
    let port: u16 = address.rsplit(':').next().unwrap().parse().unwrap();
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let proxy = listener.local_addr().unwrap().to_string();
    tokio::spawn(async move {
        let (mut stream, _) = listener.accept().await.unwrap();
        let mut greeting = [0; 3];
        stream.read_exact(&mut greeting).await.unwrap();
        stream.write_all(&[5, 0]).await.unwrap();
        let mut request = [0; 22];
        stream.read_exact(&mut request).await.unwrap();
        let expected = [&[5, 1, 0, 3, 15][..], b"service.invalid", &port.to_be_bytes()].concat();
        assert_eq!(request[..], expected);
        let mut service = tokio::net::TcpStream::connect(address).await.unwrap();
        stream.write_all(&[5, 0, 0, 1, 127, 0, 0, 1, 0, 9]).await.unwrap();
        tokio::io::copy_bidirectional(&mut stream, &mut service).await
    });
    let url = format!("http://service.invalid:{port}/hook");
    assert_eq!(
        send_test_message(json!({ "proxy": proxy, "webhook": { "url": url } })).await,
        Ok(())
    );
    assert!(received.await.unwrap().0.contains(&format!("host: service.invalid:{port}")));
}

#[test]
fn no_service_is_configured_by_default_and_mistakes_are_refused() {
    assert!(Notifier::new(config(json!({}))).is_none());
    assert!(Notifier::new(config(json!({ "floor": "info" }))).is_none());
    for wrong in [json!({ "flor": "info" }), json!({ "quiet": "22-6" }), json!({ "floor": "high" })]
    {
        assert!(serde_json::from_value::<NotifyConfig>(wrong.clone()).is_err(), "{wrong}");
    }
}

#[test]
fn the_example_in_the_docs_is_a_configuration() {
    #[derive(serde::Deserialize)]
    struct File {
        tell: NotifyConfig,
    }
    let docs = debal_test_support::manual_page("guide/notifications.md");
    let example = docs.split("```toml\n").nth(1).unwrap().split("```").next().unwrap();
    let File { tell } = toml::from_str(example).unwrap();
    let all = ["telegram", "ntfy", "webhook", "mail"];
    assert_eq!(Notifier::new(tell).unwrap().services(), all);
}

/// An agent with one alarm from before the notifier's start, and one from after it.
struct AgentWithAlarms;

#[async_trait::async_trait]
impl Source for AgentWithAlarms {
    async fn ask(&self, ask: ControlRequest) -> crate::Answer {
        let now_ms = now_s() * 1_000 + 1_000;
        let event = |at_ms, channel| {
            json!({ "at_unix_ms": at_ms, "kind": "funds_at_risk", "weight": "alarm",
                "text": format!("An HTLC in {channel} expires soon") })
        };
        match ask {
            ControlRequest::Events { after: 0 } => {
                Ok(json!({ "cursor": 2, "events": [event(1, "1x1x1"), event(now_ms, "2x2x2")] }))
            }
            ControlRequest::Events { after } => Ok(json!({ "cursor": after, "events": [] })),
            ControlRequest::Status => Ok(json!({})),
            _ => Err(crate::Refusal::absent()),
        }
    }
}

#[tokio::test]
async fn only_events_after_the_start_are_sent() {
    let (url, received) = server("200 OK").await;
    let notifier = Notifier::new(config(json!({ "webhook": { "url": url } }))).unwrap();
    let running = tokio::spawn(notifier.run(Arc::new(AgentWithAlarms)));
    let (_, body) = received.await.unwrap();
    running.abort();
    let text = "An HTLC in 2x2x2 expires soon";
    assert_eq!((&body["message"], &body["weight"]), (&json!(text), &json!("alarm")));
}

/// Starts a recipient from its file for one step, and returns the message that its server got.
async fn after_restart(
    file: &std::path::Path,
    service: &'static str,
    response: &'static str,
    source: &dyn Source,
) -> Option<String> {
    let (url, received) = server(response).await;
    let to = json!({ "url": format!("{url}/topic") });
    let notifier = Notifier::new(config(json!({ "ntfy": to, "webhook": to }))).unwrap();
    let file = StateFile::open(Some(file.to_owned()), &notifier.services());
    Recipient::new(notifier, service, Arc::new(file)).step(source).await;
    // On this single thread, a server that has responded has also finished.
    received.abort();
    received.await.ok().map(|(_, body)| body["message"].as_str().unwrap().to_owned())
}

#[tokio::test]
async fn a_warning_is_repeated_after_restarts_until_each_service_has_accepted_it() {
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("notified.json");
    for (service, response, is_sent) in [
        ("webhook", "503 Down", true),
        ("ntfy", "200 OK", true),
        ("ntfy", "200 OK", false),
        ("webhook", "200 OK", true),
        ("webhook", "200 OK", false),
    ] {
        assert_eq!(
            after_restart(&file, service, response, &AgentWithShortage).await.is_some(),
            is_sent
        );
    }
}

#[tokio::test]
async fn an_undelivered_event_outlasts_a_restart_and_an_upgrade_repeats_no_warning() {
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("notified.json");
    std::fs::write(&file, r#"["capacity receive warning w1"]"#).unwrap();
    let refused = after_restart(&file, "webhook", "503 Down", &AgentWithAlarms).await.unwrap();
    assert_eq!(after_restart(&file, "webhook", "200 OK", &AgentWithShortage).await, Some(refused));
    assert_eq!(after_restart(&file, "webhook", "200 OK", &AgentWithShortage).await, None);
}

#[tokio::test]
async fn only_the_webhook_has_a_replaced_id_closed_and_gets_no_other_until_then() {
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("notified.json");
    std::fs::write(&file, r#"["capacity receive warning w0"]"#).unwrap();
    for (service, response, start) in [
        ("ntfy", "200 OK", "Low. Swap"),
        ("webhook", "503 Down", "A new warning replaces w0"),
        ("webhook", "200 OK", "A new warning replaces w0"),
        ("webhook", "200 OK", "Low. Swap"),
    ] {
        let text = after_restart(&file, service, response, &AgentWithShortage).await.unwrap();
        assert!(text.starts_with(start), "{service}: {text}");
    }
}

#[tokio::test]
async fn a_service_that_refuses_for_good_is_listed_and_keeps_its_queue_for_new_settings() {
    for (response, listed) in [("403 No", Some(403)), ("404 No", Some(404)), ("503 Down", None)] {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("notified.json");
        let (url, _received) = server(response).await;
        let notifier = Notifier::new(config(json!({ "webhook": { "url": url } }))).unwrap();
        let file = Arc::new(StateFile::open(Some(path.clone()), &notifier.services()));
        notifier.failures.record("webhook", &SendError::with_status(404), now_s() - 600);
        Recipient::new(notifier.clone(), "webhook", file).step(&AgentWithAlarms).await;

        assert_eq!(notifier.refusing_services().remove("webhook"), listed);
        let kept = after_restart(&path, "webhook", "200 OK", &DeletedWebhook).await;
        assert!(kept.unwrap().starts_with("An HTLC in 2x2x2"));
    }
}

#[tokio::test]
async fn a_service_is_listed_with_its_last_error_after_half_an_hour_of_any_failure() {
    for (response, failing_s, is_listed) in
        [("400 Gone", 1_800, true), ("301 Moved", 1_800, true), ("503 Down", 900, false)]
    {
        let (url, _received) = server(response).await;
        let notifier = Notifier::new(config(json!({ "webhook": { "url": url } }))).unwrap();
        let file = Arc::new(StateFile::open(None, &notifier.services()));
        notifier.failures.record("webhook", &SendError::new("timeout"), now_s() - failing_s);
        Recipient::new(notifier.clone(), "webhook", file).step(&AgentWithAlarms).await;

        let failing_services = notifier.failing_services();
        let mut status = Status { failing_services, ..Status::default() };
        status.build_todo(&Findings::default());
        let item = status.todo.iter().find(|item| item.id == "tell-webhook");
        assert_eq!(item.is_some_and(|item| item.detail.contains(&response[..3])), is_listed);
    }
}

/// An agent whose webhook has been deleted.
struct DeletedWebhook;

#[async_trait::async_trait]
impl Source for DeletedWebhook {
    async fn ask(&self, _: ControlRequest) -> crate::Answer {
        let mut status = Status::default();
        status.refusing_services.insert("webhook".to_owned(), 404);
        status.build_todo(&Findings::default());
        Ok(json!(status))
    }
}

#[tokio::test]
async fn a_refusal_is_queued_for_the_other_services_only() {
    let (url, _received) = server("200 OK").await;
    let to = json!({ "url": format!("{url}/topic") });
    let notifier = Notifier::new(config(json!({ "ntfy": to, "webhook": to }))).unwrap();
    let file = Arc::new(StateFile::open(None, &notifier.services()));
    for (service, queued) in [("ntfy", 1), ("webhook", 0)] {
        // The pause keeps the message in its queue.
        notifier.pauses.begin(service, Duration::from_secs(3_600));
        Recipient::new(notifier.clone(), service, Arc::clone(&file)).step(&DeletedWebhook).await;
        assert_eq!(file.get(service).waiting.len(), queued);
    }
}

#[tokio::test]
async fn a_capacity_warning_is_tried_during_a_lasting_refusal_and_its_success_ends_that() {
    let (url, _received) = server("200 OK").await;
    let notifier = Notifier::new(config(json!({ "webhook": { "url": url } }))).unwrap();
    for age_s in [600, 0] {
        notifier.failures.record("webhook", &SendError::with_status(404), now_s() - age_s);
    }
    assert_eq!(notifier.refusing_services().len(), 1);

    let file = Arc::new(StateFile::open(None, &notifier.services()));
    Recipient::new(notifier.clone(), "webhook", file).step(&AgentWithShortage).await;
    assert!(notifier.refusing_services().is_empty());
}

#[tokio::test]
async fn a_line_that_the_service_rejects_does_not_keep_an_alarm_from_it() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    let notifier = Notifier::new(config(json!({ "webhook": { "url": url } }))).unwrap();
    tokio::spawn(async move {
        let filter =
            |body: &Value| if body.to_string().contains("blocked") { "403 No" } else { "200 OK" };
        loop {
            respond(&listener, filter, "").await;
        }
    });

    let mut earlier = outbox::Outbox::default();
    earlier.add_event(
        words::Notification { weight: Weight::Warning, text: "blocked".to_owned() },
        now_s(),
    );
    earlier.failed(now_s());
    let file = Arc::new(StateFile::open(None, &notifier.services()));
    let waiting = earlier.waiting().to_vec();
    file.set("webhook", state::ServiceState { waiting, ..file.get("webhook") });

    Recipient::new(notifier, "webhook", Arc::clone(&file)).step(&AgentWithAlarms).await;
    assert_eq!(file.get("webhook").waiting, earlier.waiting());
}

#[tokio::test]
async fn telegrams_lasting_400_is_listed_with_the_new_chat() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let api = format!("http://{}", listener.local_addr().unwrap());
    let to = json!({ "telegram": { "token": "12:ab", "chat": -12, "api": api } });
    let notifier = Notifier::new(config(to)).unwrap();
    let moved = r#"{"ok":false,"error_code":400,"parameters":{"migrate_to_chat_id":-10034}}"#;

    for (age_s, chat) in [(0, None), (600, Some(-10_034))] {
        notifier.failures.record("telegram", &SendError::with_status(404), now_s() - age_s);
        tokio::join!(notifier.test(), respond(&listener, |_| "400 Bad Request", moved));
        assert_eq!(notifier.new_telegram_chat(), chat);
    }
    assert_eq!(notifier.refusing_services()["telegram"], 400);
}
