//! Tests the HTTP server over real connections: logins, origins, permissions and limits.

use crate::fake::Fake;
use debal_web::{ControlRequest, LoginLinks, Secret, Setup, Web};
use std::sync::Arc;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

struct Site {
    fake: Arc<Fake>,
    links: LoginLinks,
}

async fn site() -> Site {
    site_with("node.example.org", false).await
}

async fn site_with(host: &str, admin: bool) -> Site {
    let fake = Arc::new(Fake::with_channels(3));
    let setup = Setup {
        listen: "127.0.0.1:0".parse().unwrap(),
        hosts: vec![host.to_owned()],
        password: Some(Secret::new("correct horse".to_owned())),
        admin,
        ..Setup::default()
    };
    let web = Web::open(setup, Arc::clone(&fake) as Arc<_>).await.unwrap();
    let links = web.login_links();
    tokio::spawn(web.run());
    Site { fake, links }
}

impl Site {
    async fn send(&self, request: String) -> String {
        let mut stream = TcpStream::connect(self.links.address()).await.unwrap();
        stream.write_all(request.as_bytes()).await.unwrap();
        let mut answer = Vec::new();
        // The server may cut the connection of a request that it does not read to its end.
        let _ = stream.read_to_end(&mut answer).await;
        String::from_utf8(answer).unwrap()
    }

    async fn get(&self, path: &str, headers: &str) -> String {
        let host = self.links.address();
        let head =
            format!("GET {path} HTTP/1.1\r\nHost: {host}\r\nConnection: close\r\n{headers}\r\n");
        self.send(head).await
    }

    async fn post(&self, path: &str, headers: &str, body: &str) -> String {
        let host = self.links.address();
        let length = body.len();
        self.send(format!(
            "POST {path} HTTP/1.1\r\nHost: {host}\r\nConnection: close\r\nContent-Length: {length}\r\n\
             {headers}\r\n{body}"
        ))
        .await
    }

    /// The `Origin` header that the page itself sends.
    fn origin_header(&self) -> String {
        format!("Origin: http://{}\r\n", self.links.address())
    }

    /// Logs in with a link, and returns the headers of the session.
    async fn log_in(&self) -> String {
        let link = self.links.link(None).unwrap();
        let key = link.split_once("#key=").unwrap().1;
        let answer =
            self.post("/api/enter", &self.origin_header(), &format!(r#"{{"link":"{key}"}}"#)).await;
        assert!(answer.starts_with("HTTP/1.1 200"), "{answer}");
        let cookie = answer.split_once("set-cookie: ").unwrap().1.split(';').next().unwrap();
        format!("{}Cookie: {cookie}\r\n", self.origin_header())
    }
}

const APPROVE: &str = r#"{"op":"approve","id":"r-17"}"#;

#[tokio::test]
async fn without_a_login_only_the_static_files_are_served() {
    let site = site().await;
    for path in ["/", "/debal/", "/under/a/path/index.html"] {
        let page = site.get(path, "").await;
        assert!(page.starts_with("HTTP/1.1 200"), "{page}");
        assert!(page.contains("content-security-policy: default-src 'none'"), "{page}");
        assert!(page.contains("x-frame-options: DENY") && !page.contains("ACINQ"), "{page}");
    }
    assert!(site.get("/app.js", "").await.contains("content-type: text/javascript"));
    assert!(site.get("/../Cargo.toml", "").await.starts_with("HTTP/1.1 404"));
    for path in ["/api/live", "/api/ask", "/api/admin", "/api/nothing"] {
        assert!(site.get(path, "").await.starts_with("HTTP/1.1 401"), "{path}");
    }
    let status = site.post("/api/ask", &site.origin_header(), r#"{"op":"status"}"#).await;
    assert!(status.starts_with("HTTP/1.1 401") && !status.contains("ACINQ"), "{status}");
    let state = site.get("/api/door", "").await;
    assert!(state.ends_with(r#"{"ok":{"open":false,"password":true}}"#), "{state}");
}

#[tokio::test]
async fn a_file_is_sent_again_only_if_the_browser_lacks_its_version() {
    let site = site().await;
    let first = site.get("/debal/app.js?v=1", "").await;
    let etag = first.lines().find_map(|line| line.strip_prefix("etag: ")).unwrap();

    let second = site.get("/app.js", &format!("If-None-Match: {etag}\r\n")).await;
    assert!(second.starts_with("HTTP/1.1 304") && second.ends_with("\r\n\r\n"), "{second}");
    assert!(site.post("/app.js", &site.origin_header(), "").await.starts_with("HTTP/1.1 405"));
}

#[tokio::test]
async fn a_full_server_drops_its_oldest_anonymous_connection() {
    let site = site().await;
    let mut idle = Vec::new();
    for _ in 0..64 {
        idle.push(TcpStream::connect(site.links.address()).await.unwrap());
    }

    let response = tokio::time::timeout(std::time::Duration::from_secs(10), site.get("/", ""));
    assert!(response.await.unwrap().starts_with("HTTP/1.1 200"));
    assert_eq!(idle[0].read(&mut [0]).await.unwrap(), 0);
}

#[test]
fn no_script_matches_a_message_or_lets_the_browser_parse_a_number() {
    let texts = ["explanation", "next", "message", "text", "title", "detail", "state", "what"];
    let methods = ["match", "startsWith", "endsWith", "includes", "replace"];
    for file in std::fs::read_dir("page").unwrap().map(|entry| entry.unwrap().path()) {
        let source = std::fs::read_to_string(&file).unwrap().replace("?.", ".");
        let calls = texts.iter().flat_map(|text| methods.map(|name| format!("{text}.{name}(")));
        let others = [".test(why", "type=\"number\"", "type: \"number\""].map(str::to_owned);
        for code in calls.chain(others) {
            assert!(!source.contains(&code), "{}: {code}", file.display());
        }
    }
}

#[tokio::test]
async fn a_link_starts_one_session_and_a_logout_ends_it() {
    let site = site().await;
    let link = site.links.link(Some("https://node.example.org/debal/")).unwrap();
    let key = link.strip_prefix("https://node.example.org/debal/#key=").unwrap();
    let body = format!(r#"{{"link":"{key}"}}"#);
    // Behind a proxy, the origin differs from the `Host` header.
    let proxied = "Origin: https://node.example.org\r\nX-Forwarded-Proto: https\r\n";
    let first = site.post("/debal/api/enter", proxied, &body).await;
    assert!(first.contains("HttpOnly; SameSite=Strict; Secure"), "{first}");
    assert!(
        site.post("/api/enter", &site.origin_header(), &body).await.starts_with("HTTP/1.1 403")
    );

    let session = site.log_in().await;
    let status = site.post("/x/api/ask", &session, r#"[{"op":"status"},{"op":"nonsense"}]"#).await;
    assert!(status.contains("ACINQ") && status.contains(r#""kind":"invalid""#), "{status}");
    assert!(site.post("/api/leave", &session, "{}").await.starts_with("HTTP/1.1 200"));
    assert!(site.post("/api/ask", &session, "[]").await.starts_with("HTTP/1.1 401"));
}

#[tokio::test]
async fn a_logout_ends_the_logins_and_the_live_updates_of_other_browsers() {
    let site = site().await;
    let first = site.log_in().await;
    let second = site.log_in().await;
    let mut live = TcpStream::connect(site.links.address()).await.unwrap();
    let request =
        format!("GET /api/live HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n{second}\r\n");
    live.write_all(request.as_bytes()).await.unwrap();
    let mut head = [0; 12];
    live.read_exact(&mut head).await.unwrap();
    assert_eq!(&head, b"HTTP/1.1 200");
    assert!(site.post("/api/leave", &first, "{}").await.starts_with("HTTP/1.1 200"));
    assert!(site.post("/api/ask", &second, "[]").await.starts_with("HTTP/1.1 401"));
    let mut rest = Vec::new();
    let ended =
        tokio::time::timeout(std::time::Duration::from_secs(60), live.read_to_end(&mut rest));
    ended.await.expect("the stream ends").unwrap();
}

#[tokio::test]
async fn the_password_logs_in_and_is_never_echoed() {
    let site = site().await;
    let enter = |word: &str| format!(r#"{{"password":"{word}"}}"#);
    let wrong = site.post("/api/enter", &site.origin_header(), &enter("wrong horse")).await;
    assert!(wrong.starts_with("HTTP/1.1 403") && !wrong.contains("horse"), "{wrong}");
    let misspelt =
        site.post("/api/enter", &site.origin_header(), r#"{"pasword":"correct horse"}"#).await;
    assert!(misspelt.starts_with("HTTP/1.1 400") && !misspelt.contains("horse"), "{misspelt}");
    let right = site.post("/api/enter", &site.origin_header(), &enter("correct horse")).await;
    assert!(right.starts_with("HTTP/1.1 200") && right.contains("set-cookie"), "{right}");
}

#[tokio::test]
async fn decisions_need_the_cookie_and_our_own_page() {
    let site = site().await;
    let session = site.log_in().await;
    let cookie = session.replace(&site.origin_header(), "");
    let elsewhere = [
        site.origin_header(),
        cookie.clone(),
        format!("{cookie}Origin: http://127.0.0.1:1\r\n"),
        format!("{session}Sec-Fetch-Site: same-site\r\n"),
        format!("{session}Sec-Fetch-Site: cross-site\r\n"),
    ];
    for headers in elsewhere {
        let answer = site.post("/api/ask", &headers, APPROVE).await;
        assert!(answer.starts_with("HTTP/1.1 40"), "{headers}\n{answer}");
    }
    assert_eq!(site.fake.write_requests(), []);
    let answer = site.post("/api/ask", &session, APPROVE).await;
    assert!(answer.ends_with(r#"{"ok":{}}"#), "{answer}");
    assert_eq!(site.fake.write_requests(), [ControlRequest::Approve { id: "r-17".to_owned() }]);
}

const LEAVE_GROUP: &str = r#"{"action":{"op":"leave_group"}}"#;

fn with_password(password: &str) -> String {
    format!(r#"{{"action":{{"op":"leave_group"}},"password":"{password}"}}"#)
}

#[tokio::test]
async fn without_web_admin_a_login_cannot_administer_even_with_the_password() {
    let site = site().await;
    let session = site.log_in().await;
    let answer = site.post("/api/admin", &session, &with_password("correct horse")).await;
    assert!(answer.starts_with("HTTP/1.1 403") && answer.contains("web.admin"), "{answer}");
    assert!(!site.get("/api/door", &session).await.contains("admin"));
}

#[tokio::test]
async fn administering_needs_the_cookie_and_our_own_page_under_any_host_name() {
    let site = site_with("*", true).await;
    assert!(!site.get("/api/door", "").await.contains("admin"));
    let session = site.log_in().await;
    let cookie = session.replace(&site.origin_header(), "");
    let right = with_password("correct horse");
    for (headers, status) in [
        (site.origin_header(), "401"),
        (cookie.clone(), "403"),
        (format!("{cookie}Origin: http://other.example\r\n"), "403"),
        (format!("{cookie}Origin: http://*\r\n"), "403"),
        (format!("{cookie}Origin: null\r\n"), "403"),
        (format!("{session}Sec-Fetch-Site: same-site\r\n"), "403"),
        (session.clone(), "200"),
    ] {
        let answer = site.post("/api/admin", &headers, &right).await;
        assert!(answer.starts_with(&format!("HTTP/1.1 {status}")), "{headers}\n{answer}");
    }
    let named = "GET / HTTP/1.1\r\nHost: umbrel.local:8088\r\nConnection: close\r\n\r\n";
    assert!(site.send(named.to_owned()).await.starts_with("HTTP/1.1 200"));
    site.post("/api/leave", &session, "{}").await;
    assert!(site.post("/api/admin", &session, &right).await.starts_with("HTTP/1.1 401"));
}

#[tokio::test]
async fn with_web_admin_no_spelling_of_an_order_gets_around_the_password() {
    for admin in [false, true] {
        let site = site_with("node.example.org", admin).await;
        let session = site.log_in().await;
        let orders = [
            r#"{"op":"group_invite"}"#,
            r#"[{"op":"group_promote","member":"02"}]"#,
            r#"[["group_promote",null,"02"]]"#,
            r#"{"op":"set_channel_settings","channel":"1x1x1","changes":{"target":"0"}}"#,
            r#"{"op":"run_rebalance","to":"1x1x1","amount_sat":1,"max_ppm":1,"dry_run":false}"#,
        ];
        for order in orders {
            let answer = site.post("/api/ask", &session, order).await;
            assert_eq!(answer.contains(r#""has_password":false"#), admin, "{answer}");
        }
        assert_eq!(site.fake.write_requests().len(), if admin { 0 } else { orders.len() });
    }
}

#[tokio::test]
async fn no_request_of_the_sockets_owner_reaches_the_agent() {
    for admin in [false, true] {
        let site = site_with("node.example.org", admin).await;
        let session = site.log_in().await;
        for request in [
            r#"{"op":"stop"}"#,
            r#"[["stop"]]"#,
            r#"{"op":"web_link"}"#,
            r#"{"op":"group_leave"}"#,
            r#"{"op":"rebates","clear":"bob"}"#,
            r#"{"op":"node_options"}"#,
            r#"{"op":"administer","action":{"op":"leave_group"},"has_password":true}"#,
        ] {
            let answer = site.post("/api/ask", &session, request).await;
            assert!(answer.contains("the dashboard cannot send this request"), "{answer}");
        }
        assert_eq!(site.fake.write_requests(), []);
    }
}

#[tokio::test]
async fn only_the_right_password_reaches_the_agent_as_one() {
    let site = site_with("node.example.org", true).await;
    let session = site.log_in().await;
    let send = async |path, body: &str| site.post(path, &session, body).await;
    assert!(send("/api/admin", LEAVE_GROUP).await.ends_with(r#"{"has_password":false}}"#));
    let right = send("/api/admin", &with_password("correct horse")).await;
    assert!(right.ends_with(r#"{"has_password":true}}"#), "{right}");
    let claim = r#"{"action":{"op":"leave_group"},"has_password":true}"#;
    assert!(send("/api/admin", claim).await.starts_with("HTTP/1.1 400"));
    let inner = claim.replacen('{', r#"{"op":"administer","#, 1);
    assert!(send("/api/ask", &inner).await.contains(r#""kind":"invalid""#));
    let wrong = with_password("wrong horse");
    assert!(send("/api/admin", &wrong).await.starts_with("HTTP/1.1 403"));
    // The count starts again each minute.
    let mut is_slowed = false;
    for _ in 0..21 {
        is_slowed |= send("/api/admin", &wrong).await.starts_with("HTTP/1.1 429");
    }
    assert!(is_slowed);
}

#[tokio::test]
async fn the_health_path_answers_anybody_and_reveals_nothing() {
    let request = "GET /health HTTP/1.1\r\nHost: supervisor\r\nConnection: close\r\n\r\n";
    let answer = site().await.send(request.to_owned()).await;
    assert!(answer.starts_with("HTTP/1.1 200") && answer.ends_with("\r\n\r\nok\n"), "{answer}");
}

#[tokio::test]
async fn unknown_hosts_and_oversized_requests_are_refused() {
    let site = site().await;
    let foreign = "GET / HTTP/1.1\r\nHost: evil.example\r\nConnection: close\r\n\r\n";
    let answer = site.send(foreign.to_owned()).await;
    assert!(answer.starts_with("HTTP/1.1 421") && answer.contains("`web.hosts`"), "{answer}");
    let session = site.log_in().await;
    let long = format!(r#"{{"op":"why","channel":"{}"}}"#, "1".repeat(20_000));
    assert!(site.post("/api/ask", &session, &long).await.starts_with("HTTP/1.1 413"));
    let many = format!("[{}]", vec![r#"{"op":"status"}"#; 65].join(","));
    assert!(site.post("/api/ask", &session, &many).await.contains("at most 64 requests"));
    let head = format!("X-Long: {}\r\n", "x".repeat(40_000));
    assert!(!site.get("/", &head).await.starts_with("HTTP/1.1 200"));
}

#[tokio::test]
async fn the_status_and_events_are_streamed() {
    let site = site().await;
    let session = site.log_in().await;
    let mut stream = TcpStream::connect(site.links.address()).await.unwrap();
    let host = site.links.address();
    let request = format!("GET /api/live HTTP/1.1\r\nHost: {host}\r\n{session}\r\n");
    stream.write_all(request.as_bytes()).await.unwrap();
    let mut received = String::new();
    let mut until = async |wanted: &str| {
        while !received.contains(wanted) {
            let mut piece = vec![0; 64 * 1024];
            let read = stream.read(&mut piece).await.unwrap();
            assert_ne!(read, 0, "{received}");
            received.push_str(&String::from_utf8_lossy(&piece[..read]));
        }
        received.clone()
    };
    let first = until("event: events").await;
    assert!(first.contains("event: status\ndata: {"), "{first}");
    assert!(first.contains("Moved 250,000 sat"), "{first}");
    site.fake.move_between(0, 1, 7_000_000);
    let then = until("event: changes").await;
    assert!(then.contains("Moved 7000 sat"), "{then}");
}
