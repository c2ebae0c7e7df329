//! Who may look: links that work once, one password, signed cookies, and the names this server
//! goes by.
//!
//! A cookie is signed, not remembered, so that no stranger can fill memory. Nothing here may tell a
//! wrong secret from a right one by time, or write one to a log.

use super::logins::Logins;
use crate::secret::Secret;
use hyper::header::{COOKIE, HOST, HeaderMap, HeaderName, ORIGIN};
use std::net::IpAddr;
use std::path::PathBuf;
use std::sync::{Mutex, MutexGuard, PoisonError};
use subtle::ConstantTimeEq;
use zeroize::Zeroizing;

/// How long a link may wait to be opened, seconds.
pub(crate) const LINK_S: u64 = 15 * 60;
/// How long a cookie is good for, seconds.
pub(crate) const COOKIE_S: u64 = 30 * 86_400;
/// Links that wait at once; the oldest goes.
const LINKS_MAX: usize = 8;
/// Wrong passwords in a minute, from anybody.
const WRONG_MAX: usize = 10;

/// The entry of `web.hosts` that stands for every name.
const ANY_HOST: &str = "*";

const SITE: HeaderName = HeaderName::from_static("sec-fetch-site");

/// Why somebody does not get in.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Closed {
    /// The link was used before, is too old, or was never made here.
    Link,
    /// Not the password, or there is none.
    Password,
    /// Too many tried.
    Wait,
}

/// The door's memory.
#[derive(Default)]
struct Memory {
    /// Digests of links that wait, with their ends.
    links: Vec<(blake3::Hash, u64)>,
    /// When wrong passwords came.
    wrong: Vec<u64>,
}

/// Decides who may look.
pub struct Gate {
    key: Zeroizing<[u8; 32]>,
    password: Option<blake3::Hash>,
    hosts: Vec<String>,
    cookie: String,
    memory: Mutex<Memory>,
    pub(super) logins: Logins,
}

impl Gate {
    pub fn new(
        key: [u8; 32],
        password: Option<&Secret>,
        hosts: Vec<String>,
        logins_file: Option<PathBuf>,
    ) -> Self {
        // Browsers do not tell ports apart: two agents on one machine need names of their own.
        let name = blake3::keyed_hash(&key, b"name").to_hex();
        let mut keyed = blake3::Hasher::new_keyed(&key);
        keyed.update(b"password ").update(password.map_or("", Secret::reveal).as_bytes());
        Self {
            logins: Logins::open(logins_file, keyed.finalize()),
            cookie: format!("debal_{}", name.get(..8).unwrap_or_default()),
            password: password.map(|password| blake3::hash(password.reveal().as_bytes())),
            key: Zeroizing::new(key),
            hosts,
            memory: Mutex::default(),
        }
    }

    fn memory(&self) -> MutexGuard<'_, Memory> {
        self.memory.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub const fn has_password(&self) -> bool {
        self.password.is_some()
    }

    /// Makes a token that lets somebody in once.
    pub fn token(&self, now_s: u64) -> Result<String, getrandom::Error> {
        let token = drawn()?;
        let mut memory = self.memory();
        memory.links.retain(|(_, until_s)| *until_s > now_s);
        if memory.links.len() >= LINKS_MAX {
            memory.links.remove(0);
        }
        memory.links.push((blake3::hash(token.as_bytes()), now_s.saturating_add(LINK_S)));
        Ok(token)
    }

    /// Uses a link up.
    pub(crate) fn by_link(&self, token: &str, now_s: u64) -> Result<(), Closed> {
        let digest = blake3::hash(token.as_bytes());
        let mut memory = self.memory();
        // `Hash` compares in constant time.
        let found = memory.links.iter().position(|(link, until)| *link == digest && *until > now_s);
        memory.links.remove(found.ok_or(Closed::Link)?);
        Ok(())
    }

    /// Compares a password.
    pub(crate) fn by_password(&self, tried: &str, now_s: u64) -> Result<(), Closed> {
        let password = self.password.ok_or(Closed::Password)?;
        let mut memory = self.memory();
        memory.wrong.retain(|at_s| at_s.saturating_add(60) > now_s);
        if memory.wrong.len() >= WRONG_MAX {
            return Err(Closed::Wait);
        }
        if blake3::hash(tried.as_bytes()) == password {
            return Ok(());
        }
        memory.wrong.push(now_s);
        Err(Closed::Password)
    }

    /// The cookie's text. Without a path it is sent to where it was set and below, and so works
    /// wherever a proxy shows the page.
    pub fn cookie(&self, now_s: u64, https: bool) -> Result<String, getrandom::Error> {
        let until_s = now_s.saturating_add(COOKIE_S);
        let body = format!("{until_s}.{}", drawn()?);
        let secure = if https { "; Secure" } else { "" };
        let (name, mark) = (&self.cookie, self.mark(&body));
        let kept = format!("Max-Age={COOKIE_S}; HttpOnly; SameSite=Strict{secure}");
        Ok(format!("{name}={body}.{mark}; {kept}"))
    }

    fn mark(&self, body: &str) -> String {
        let signed = format!("cookie {} {body}", self.logins.generation());
        blake3::keyed_hash(&self.key, signed.as_bytes()).to_hex().to_string()
    }

    /// Whether the request has a valid cookie.
    pub(crate) fn is_logged_in(&self, headers: &HeaderMap, now_s: u64) -> bool {
        let sent = headers.get_all(COOKIE).iter().filter_map(|value| value.to_str().ok());
        let values = sent
            .flat_map(|all| all.split(';'))
            .filter_map(|one| one.trim().strip_prefix(self.cookie.as_str())?.strip_prefix('='));
        let mut valid = values.filter_map(|value| {
            let (body, mark) = value.rsplit_once('.')?;
            let until_s: u64 = body.split_once('.')?.0.parse().ok()?;
            let right = bool::from(self.mark(body).as_bytes().ct_eq(mark.as_bytes()));
            Some(right && until_s > now_s)
        });
        valid.any(|is_valid| is_valid)
    }

    /// Whether the request is meant for this server. A page elsewhere may point its own name at
    /// this machine; then its name comes along. Addresses and `localhost` cannot be taken over so.
    ///
    /// With any name allowed, such a page reaches the login. It has no cookie, because browsers
    /// keep those by name.
    pub(crate) fn is_meant(&self, headers: &HeaderMap) -> bool {
        if self.has_password() && self.hosts.iter().any(|host| host == ANY_HOST) {
            return headers.contains_key(HOST);
        }
        let host = headers.get(HOST).and_then(|host| host.to_str().ok());
        host.is_some_and(|host| {
            let name = without_port(host);
            let address = name.trim_start_matches('[').trim_end_matches(']').parse::<IpAddr>();
            let ours = self.hosts.iter().any(|ours| without_port(ours).eq_ignore_ascii_case(name));
            address.is_ok() || name.eq_ignore_ascii_case("localhost") || ours
        })
    }

    /// Whether the browser says that our own page asks.
    pub(crate) fn is_from_us(&self, headers: &HeaderMap) -> bool {
        let text = |name| headers.get(name).and_then(|value| value.to_str().ok());
        let origin = text(ORIGIN).and_then(|origin| origin.split_once("://"));
        // A proxy may have put its own name for ours into `Host`. Ports count: another server on
        // the same machine is somebody else.
        let ours = origin.is_some_and(|(_, from)| {
            let host = text(HOST).into_iter();
            let named = self.hosts.iter().map(String::as_str);
            let mut ours = named.filter(|name| *name != ANY_HOST).chain(host);
            ours.any(|ours| ours.eq_ignore_ascii_case(from))
        });
        ours && text(SITE).is_none_or(|site| site == "same-origin")
    }

    /// Whether another site's page asks, as far as the browser tells.
    pub fn is_foreign(&self, headers: &HeaderMap) -> bool {
        let site = headers.get(SITE).and_then(|site| site.to_str().ok());
        site.is_some_and(|site| !matches!(site, "same-origin" | "none"))
    }
}

fn without_port(host: &str) -> &str {
    match host.rsplit_once(':') {
        Some((name, port)) if port.bytes().all(|digit| digit.is_ascii_digit()) => name,
        _ => host,
    }
}

/// 32 random bytes, hex.
fn drawn() -> Result<String, getrandom::Error> {
    let mut bytes = [0; 32];
    getrandom::fill(&mut bytes)?;
    Ok(blake3::Hash::from_bytes(bytes).to_hex().to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn gate() -> Gate {
        let password = Secret::new("correct horse".to_owned());
        Gate::new([7; 32], Some(&password), vec!["node.example.org".to_owned()], None)
    }

    fn headers(fields: &[(&'static str, &str)]) -> HeaderMap {
        let pairs = fields
            .iter()
            .map(|(name, value)| (HeaderName::from_static(name), value.parse().unwrap()));
        pairs.collect()
    }

    #[test]
    fn a_link_lets_in_once_and_not_for_ever() {
        let gate = gate();
        let token = gate.token(1_000).unwrap();
        assert_eq!(gate.by_link("another", 1_001), Err(Closed::Link));
        assert_eq!(gate.by_link(&token, 1_001), Ok(()));
        assert_eq!(gate.by_link(&token, 1_002), Err(Closed::Link));
        let late = gate.token(1_000).unwrap();
        assert_eq!(gate.by_link(&late, 1_000 + LINK_S), Err(Closed::Link));
    }

    #[test]
    fn passwords_are_not_tried_for_long() {
        let gate = gate();
        assert_eq!(gate.by_password("correct horse", 5), Ok(()));
        for _ in 0..WRONG_MAX {
            assert_eq!(gate.by_password("wrong", 5), Err(Closed::Password));
        }
        assert_eq!(gate.by_password("correct horse", 64), Err(Closed::Wait));
        assert_eq!(gate.by_password("correct horse", 65), Ok(()));
        let without = Gate::new([7; 32], None, Vec::new(), None);
        assert_eq!(without.by_password("", 5), Err(Closed::Password));
    }

    #[test]
    fn a_cookie_is_ours_until_it_is_old_given_back_or_changed() {
        let gate = gate();
        let set = gate.cookie(100, true).unwrap();
        assert!(set.ends_with("; HttpOnly; SameSite=Strict; Secure"), "{set}");
        let pair = set.split(';').next().unwrap();
        let sent = headers(&[("cookie", &format!("theme=dark; {pair}"))]);
        assert!(gate.is_logged_in(&sent, 101));
        assert!(!gate.is_logged_in(&sent, 100 + COOKIE_S));
        let longer = pair.replacen("=2592100.", "=9999999.", 1);
        assert_ne!(longer, pair);
        assert!(!gate.is_logged_in(&headers(&[("cookie", &longer)]), 101));
        // The same key knows it after a restart, another key never does.
        assert!(self::gate().is_logged_in(&sent, 101));
        let password = Secret::new("correct horse".to_owned());
        assert!(!Gate::new([8; 32], Some(&password), Vec::new(), None).is_logged_in(&sent, 101));
        gate.logins.end_all().unwrap();
        assert!(!gate.is_logged_in(&sent, 101));
    }

    #[test]
    fn a_logout_a_new_password_or_a_damaged_file_ends_all_logins_for_good() {
        let directory = tempfile::tempdir().unwrap();
        let file = directory.path().join("logins");
        let start = |password: &str| {
            let password = Secret::new(password.to_owned());
            Gate::new([7; 32], Some(&password), Vec::new(), Some(file.clone()))
        };
        let endings: [&dyn Fn(); 4] = [
            &|| start("first").logins.end_all().unwrap(),
            &|| assert!(start("second").has_password()),
            &|| std::fs::write(&file, "").unwrap(),
            &|| std::fs::remove_file(&file).unwrap(),
        ];
        for end in endings {
            let cookie = start("first").cookie(100, false).unwrap();
            let sent = headers(&[("cookie", cookie.split(';').next().unwrap())]);
            assert!(start("first").is_logged_in(&sent, 101));
            end();
            assert!(!start("first").is_logged_in(&sent, 101));
            assert!(!start("second").is_logged_in(&sent, 101));
        }
    }

    #[test]
    fn only_names_that_nobody_can_take_over_and_configured_ones_are_answered() {
        let gate = gate();
        let meant = |host: &str| gate.is_meant(&headers(&[("host", host)]));
        for host in ["localhost:9000", "127.0.0.1", "[::1]:8088", "10.0.0.7:1", "NODE.example.org"]
        {
            assert!(meant(host), "{host}");
        }
        for host in ["evil.example", "localhost.evil.example", "1.evil.example:80", ""] {
            assert!(!meant(host), "{host}");
        }
        assert!(!gate.is_meant(&HeaderMap::new()));
    }

    #[test]
    fn changes_come_from_our_own_page_port_included() {
        let gate = gate();
        let ours = |origin: &str, site: &str| {
            let host = ("host", "localhost:8088");
            gate.is_from_us(&headers(&[host, ("origin", origin), ("sec-fetch-site", site)]))
        };
        assert!(ours("http://localhost:8088", "same-origin"));
        assert!(ours("https://node.example.org", "same-origin"), "behind a proxy");
        assert!(!gate.is_from_us(&headers(&[("origin", "https://node.example.org:9000")])));
        assert!(!ours("http://localhost:3000", "same-site"));
        assert!(!ours("https://node.example.org", "cross-site"));
        assert!(!ours("null", "same-origin"));
        assert!(!gate.is_from_us(&headers(&[("host", "localhost:8088")])));
    }
}
