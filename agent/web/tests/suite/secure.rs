//! Tests notifications over TLS, against local servers with a self-signed certificate.
//!
//! The trusted certificates come from the environment, so the sender is a second process of this
//! same test program.

use debal_web::notify::{Notifier, NotifyConfig};
use serde_json::json;
use std::sync::Arc;
use tokio::io::{AsyncBufReadExt, AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream};
use tokio_rustls::TlsAcceptor;
use tokio_rustls::rustls::pki_types::{PrivateKeyDer, PrivatePkcs8KeyDer};
use tokio_rustls::rustls::{ServerConfig, crypto};

const PORTS: &str = "DEBAL_WEB_TEST_PORTS";
/// STARTTLS, with a further reply in plain text before the handshake.
const INJECTED: &str = "injected";

/// The sender's process. If `PORTS` is set, it sends a test message and prints the results.
#[tokio::test]
async fn sender() {
    let Ok(ports) = std::env::var(PORTS) else { return };
    let [https, smtp, security] = ports.split(',').collect::<Vec<_>>()[..] else { panic!() };
    let config: NotifyConfig = serde_json::from_value(json!({
        "webhook": { "url": format!("https://localhost:{https}/hook") },
        "mail": { "server": format!("localhost:{smtp}"), "user": "me", "password": "pw", "security": security,
            "from": "node@example.org", "to": "me@example.org" },
    }))
    .unwrap();
    println!("told: {:?}", Notifier::new(config).unwrap().test().await);
}

fn send(ports: &str, trusted: &std::path::Path) -> String {
    let home = tempfile::tempdir().unwrap();
    let mut sender = debal_test_support::command(std::env::current_exe().unwrap(), home.path());
    sender.args(["--exact", "secure::sender", "--nocapture"]).env(PORTS, ports);
    // The webhook fails if these variables are honoured, because its own server is no proxy.
    let own_server = format!("http://127.0.0.1:{}", ports.split(',').next().unwrap());
    sender.env("HTTPS_PROXY", &own_server).env("ALL_PROXY", &own_server).env("NO_PROXY", "");
    let output = sender.env("SSL_CERT_FILE", trusted).output().unwrap();
    String::from_utf8(output.stdout).unwrap()
}

/// Answers each line by its prefix until the line `last`, and returns all received lines.
async fn answer_lines(
    stream: &mut (impl AsyncRead + AsyncWrite + Unpin),
    answers: &[(&str, &str)],
    last: &str,
) -> String {
    let mut all = String::new();
    let mut stream = BufReader::new(stream);
    loop {
        let start = all.len();
        if stream.read_line(&mut all).await.unwrap_or(0) == 0 {
            return all;
        }
        let line = all[start..].trim_end().to_owned();
        if let Some((_, answer)) = answers.iter().find(|(word, _)| line.starts_with(word)) {
            stream.write_all(format!("{answer}\r\n").as_bytes()).await.unwrap();
        }
        if line == last {
            return all;
        }
    }
}

async fn serve_mail(mut stream: TcpStream, acceptor: TlsAcceptor, security: &str) -> String {
    if security != "tls" {
        stream.write_all(b"220 test\r\n").await.unwrap();
        let go =
            if security == INJECTED { "220 go on\r\n250-x\r\n250 AUTH PLAIN" } else { "220 go on" };
        let plain = [("EHLO", "250-test\r\n250 STARTTLS"), ("STARTTLS", go)];
        let open = answer_lines(&mut stream, &plain, "STARTTLS").await;
        assert!(!open.contains("AUTH"), "{open}");
    }
    let Ok(mut stream) = acceptor.accept(stream).await else { return String::new() };
    if security == "tls" {
        stream.write_all(b"220 test\r\n").await.unwrap();
    }
    let answers = [
        ("EHLO", "250-test\r\n250 AUTH PLAIN"),
        ("AUTH", "235 welcome"),
        ("MAIL", "250 fine"),
        ("RCPT", "250 fine"),
        ("DATA", "354 go on"),
        (".", "250 taken"),
        ("QUIT", "221 bye"),
    ];
    answer_lines(&mut stream, &answers, "QUIT").await
}

async fn serve_webhook(stream: TcpStream, acceptor: TlsAcceptor) -> String {
    let Ok(mut stream) = acceptor.accept(stream).await else { return String::new() };
    let mut request = vec![0; 4_096];
    let read = stream.read(&mut request).await.unwrap();
    stream.write_all(b"HTTP/1.1 200 OK\r\ncontent-length: 0\r\n\r\n").await.unwrap();
    String::from_utf8_lossy(&request[..read]).into_owned()
}

#[tokio::test]
async fn secrets_go_only_to_servers_whose_certificate_this_machine_trusts() {
    let self_signed =
        |name: &str| rcgen::generate_simple_self_signed(vec![name.to_owned()]).unwrap();
    let ours = self_signed("localhost");
    let other = self_signed("elsewhere");
    let directory = tempfile::tempdir().unwrap();
    let trusted = directory.path().join("ours");
    let untrusted = directory.path().join("other");
    std::fs::write(&trusted, ours.cert.pem()).unwrap();
    std::fs::write(&untrusted, other.cert.pem()).unwrap();
    let key = PrivateKeyDer::from(PrivatePkcs8KeyDer::from(ours.signing_key.serialize_der()));
    #[allow(deprecated, reason = "ring stays; see decision 015")]
    let provider = Arc::new(crypto::ring::default_provider());
    let config =
        ServerConfig::builder_with_provider(provider).with_safe_default_protocol_versions();
    let config = config.unwrap().with_no_client_auth();
    let config = config.with_single_cert(vec![ours.cert.der().clone()], key).unwrap();
    let acceptor = TlsAcceptor::from(Arc::new(config));

    let https = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let smtp = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let ports = [&https, &smtp].map(|one| one.local_addr().unwrap().port().to_string()).join(",");
    let files = [(trusted, true), (untrusted, false)];
    let cases = ["starttls", "tls"].map(|security| files.clone().map(|file| (file, security)));
    for ((file, is_trusted), security) in cases.into_iter().flatten() {
        let ports = format!("{ports},{security}");
        let sent = tokio::task::spawn_blocking(move || send(&ports, &file));
        let posted = serve_webhook(https.accept().await.unwrap().0, acceptor.clone()).await;
        let mailed = serve_mail(smtp.accept().await.unwrap().0, acceptor.clone(), security).await;
        let output = sent.await.unwrap();
        assert_eq!(posted.starts_with("POST /hook HTTP/1.1"), is_trusted, "{output}");
        assert_eq!(mailed.contains("AUTH PLAIN AG1lAHB3"), is_trusted, "{output}");
        assert_eq!(output.matches("Ok(())").count(), if is_trusted { 2 } else { 0 }, "{output}");
        assert!(is_trusted || output.matches("invalid peer certificate").count() == 2, "{output}");
    }

    let ports = format!("{ports},starttls");
    let trusted = files[0].0.clone();
    let sent = tokio::task::spawn_blocking(move || send(&ports, &trusted));
    serve_webhook(https.accept().await.unwrap().0, acceptor.clone()).await;
    let mailed = serve_mail(smtp.accept().await.unwrap().0, acceptor, INJECTED).await;
    let output = sent.await.unwrap();
    assert_eq!((mailed.as_str(), output.matches("Ok(())").count()), ("", 1), "{output}");
}
