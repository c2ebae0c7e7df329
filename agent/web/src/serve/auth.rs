//! Authentication: single-use login links, the password, signed cookies, and the checks of a
//! request's host name and origin.
//!
//! Sessions are signed cookies and are not stored, so logins cannot exhaust memory. Secrets are
//! compared in constant time, and are never logged.

use super::logins::Logins;
use crate::secret::Secret;
use axum::http::header::{COOKIE, HOST, HeaderMap, HeaderName, ORIGIN};
use std::net::IpAddr;
use std::path::PathBuf;
use std::sync::{Mutex, MutexGuard, PoisonError};
use subtle::ConstantTimeEq;
use zeroize::Zeroizing;

const LINK_LIFETIME_S: u64 = 15 * 60;
const COOKIE_LIFETIME_S: u64 = 30 * 86_400;
/// A further link invalidates the oldest unused one.
const MAX_UNUSED_LINKS: usize = 8;
/// The limit applies to all clients together.
const MAX_WRONG_PASSWORDS_PER_MINUTE: usize = 10;

/// The entry of `web.hosts` that matches every name.
const ANY_HOST: &str = "*";

const SEC_FETCH_SITE: HeaderName = HeaderName::from_static("sec-fetch-site");

/// The reason for a failed login.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LoginError {
    /// The link was used before, has expired, or was not issued by this process.
    InvalidLink,
    /// The password is wrong, or none is configured.
    WrongPassword,
    /// The password was not checked, because the last minute had too many wrong ones.
    TooManyAttempts,
}

struct UnusedLink {
    token_hash: blake3::Hash,
    expires_s: u64,
}

#[derive(Default)]
struct State {
    links: Vec<UnusedLink>,
    /// The Unix times of recent wrong passwords.
    failures_s: Vec<u64>,
}

/// Issues and checks the dashboard's credentials.
pub struct Auth {
    signing_key: Zeroizing<[u8; 32]>,
    password_hash: Option<blake3::Hash>,
    hosts: Vec<String>,
    cookie_name: String,
    state: Mutex<State>,
    pub(super) logins: Logins,
}

impl Auth {
    pub fn new(
        key: [u8; 32],
        password: Option<&Secret>,
        hosts: Vec<String>,
        logins_file: Option<PathBuf>,
    ) -> Self {
        // Browsers share cookies between ports, so two agents on one host need different names.
        let name_suffix = blake3::keyed_hash(&key, b"name").to_hex();

        let mut password_mac = blake3::Hasher::new_keyed(&key);
        password_mac.update(b"password ").update(password.map_or("", Secret::reveal).as_bytes());

        Self {
            logins: Logins::open(logins_file, password_mac.finalize()),
            cookie_name: format!("debal_{}", name_suffix.get(..8).unwrap_or_default()),
            password_hash: password.map(|password| blake3::hash(password.reveal().as_bytes())),
            signing_key: Zeroizing::new(key),
            hosts,
            state: Mutex::default(),
        }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub const fn has_password(&self) -> bool {
        self.password_hash.is_some()
    }

    /// Issues the token of a login link.
    pub fn token(&self, now_s: u64) -> Result<String, getrandom::Error> {
        let token = random_hex()?;

        let links = &mut self.state().links;
        links.retain(|link| link.expires_s > now_s);
        if links.len() >= MAX_UNUSED_LINKS {
            links.remove(0);
        }
        links.push(UnusedLink {
            token_hash: blake3::hash(token.as_bytes()),
            expires_s: now_s.saturating_add(LINK_LIFETIME_S),
        });
        Ok(token)
    }

    /// Checks the token of a login link, and invalidates it.
    pub(crate) fn redeem_token(&self, token: &str, now_s: u64) -> Result<(), LoginError> {
        let hash = blake3::hash(token.as_bytes());
        let links = &mut self.state().links;
        // `Hash` compares in constant time.
        let index = links.iter().position(|link| link.token_hash == hash && link.expires_s > now_s);
        links.remove(index.ok_or(LoginError::InvalidLink)?);
        Ok(())
    }

    pub(crate) fn check_password(&self, password: &str, now_s: u64) -> Result<(), LoginError> {
        let expected = self.password_hash.ok_or(LoginError::WrongPassword)?;

        let failures_s = &mut self.state().failures_s;
        failures_s.retain(|at_s| at_s.saturating_add(60) > now_s);
        if failures_s.len() >= MAX_WRONG_PASSWORDS_PER_MINUTE {
            return Err(LoginError::TooManyAttempts);
        }

        if blake3::hash(password.as_bytes()) == expected {
            return Ok(());
        }
        failures_s.push(now_s);
        Err(LoginError::WrongPassword)
    }

    /// The `Set-Cookie` value of a new session. It has no `Path`, so the browser limits the cookie
    /// to the directory of the login request, whatever prefix a proxy adds.
    pub fn cookie(&self, now_s: u64, https: bool) -> Result<String, getrandom::Error> {
        let expires_s = now_s.saturating_add(COOKIE_LIFETIME_S);
        let payload = format!("{expires_s}.{}", random_hex()?);
        let signature = self.sign(&payload);

        let secure = if https { "; Secure" } else { "" };
        let attributes = format!("Max-Age={COOKIE_LIFETIME_S}; HttpOnly; SameSite=Strict{secure}");
        Ok(format!("{}={payload}.{signature}; {attributes}", self.cookie_name))
    }

    fn sign(&self, payload: &str) -> String {
        let message = format!("cookie {} {payload}", self.logins.generation());
        blake3::keyed_hash(&self.signing_key, message.as_bytes()).to_hex().to_string()
    }

    /// Whether the request has a valid cookie.
    pub(crate) fn is_logged_in(&self, headers: &HeaderMap, now_s: u64) -> bool {
        let cookie_headers = headers.get_all(COOKIE).iter().filter_map(|value| value.to_str().ok());
        cookie_headers
            .flat_map(|header| header.split(';'))
            .filter_map(|cookie| cookie.trim().split_once('='))
            .filter(|(name, _)| *name == self.cookie_name)
            .filter_map(|(_, value)| self.verified_expiry_s(value))
            .any(|expires_s| expires_s > now_s)
    }

    /// The expiry time in a cookie's value, or `None` if its signature is wrong.
    fn verified_expiry_s(&self, value: &str) -> Option<u64> {
        let (payload, signature) = value.rsplit_once('.')?;
        let expires_s = payload.split_once('.')?.0.parse().ok()?;
        bool::from(self.sign(payload).as_bytes().ct_eq(signature.as_bytes())).then_some(expires_s)
    }

    /// Whether the `Host` header names this server. The check prevents DNS rebinding, in which
    /// another site points its own name at this machine. IP addresses and `localhost` are safe.
    ///
    /// With [`ANY_HOST`], a rebinding site can reach the login page, but not the operator's
    /// session, because browsers store cookies by host name.
    pub(crate) fn is_known_host(&self, headers: &HeaderMap) -> bool {
        if self.has_password() && self.hosts.iter().any(|host| host == ANY_HOST) {
            return headers.contains_key(HOST);
        }
        let Some(host) = header_text(headers, HOST) else { return false };

        let name = without_port(host);
        let address = name.trim_start_matches('[').trim_end_matches(']').parse::<IpAddr>();
        let is_configured =
            self.hosts.iter().any(|known| without_port(known).eq_ignore_ascii_case(name));
        address.is_ok() || name.eq_ignore_ascii_case("localhost") || is_configured
    }

    /// Whether the `Origin` header names the dashboard itself. The port must match too, because
    /// another server on the same machine is another origin.
    pub(crate) fn is_same_origin(&self, headers: &HeaderMap) -> bool {
        let origin = header_text(headers, ORIGIN).and_then(|origin| origin.split_once("://"));
        let Some((_, origin_host)) = origin else { return false };

        // A proxy may have rewritten `Host`, so the configured names count too.
        let configured = self.hosts.iter().map(String::as_str).filter(|name| *name != ANY_HOST);
        let mut own_hosts = configured.chain(header_text(headers, HOST));
        own_hosts.any(|host| host.eq_ignore_ascii_case(origin_host))
            && header_text(headers, SEC_FETCH_SITE).is_none_or(|site| site == "same-origin")
    }

    /// Whether the browser reports that another site has caused the request.
    pub fn is_cross_site(&self, headers: &HeaderMap) -> bool {
        let site = header_text(headers, SEC_FETCH_SITE);
        site.is_some_and(|site| !matches!(site, "same-origin" | "none"))
    }
}

fn header_text(headers: &HeaderMap, name: HeaderName) -> Option<&str> {
    headers.get(name)?.to_str().ok()
}

fn without_port(host: &str) -> &str {
    match host.rsplit_once(':') {
        Some((name, port)) if port.bytes().all(|digit| digit.is_ascii_digit()) => name,
        _ => host,
    }
}

fn random_hex() -> Result<String, getrandom::Error> {
    let mut bytes = [0; 32];
    getrandom::fill(&mut bytes)?;
    Ok(blake3::Hash::from_bytes(bytes).to_hex().to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn auth() -> Auth {
        let password = Secret::new("correct horse".to_owned());
        Auth::new([7; 32], Some(&password), vec!["node.example.org".to_owned()], None)
    }

    fn headers(fields: &[(&'static str, &str)]) -> HeaderMap {
        let pairs = fields
            .iter()
            .map(|(name, value)| (HeaderName::from_static(name), value.parse().unwrap()));
        pairs.collect()
    }

    #[test]
    fn a_link_works_once_and_expires() {
        let auth = auth();
        let token = auth.token(1_000).unwrap();
        assert_eq!(auth.redeem_token("another", 1_001), Err(LoginError::InvalidLink));
        assert_eq!(auth.redeem_token(&token, 1_001), Ok(()));
        assert_eq!(auth.redeem_token(&token, 1_002), Err(LoginError::InvalidLink));
        let late = auth.token(1_000).unwrap();
        assert_eq!(auth.redeem_token(&late, 1_000 + LINK_LIFETIME_S), Err(LoginError::InvalidLink));
    }

    #[test]
    fn wrong_passwords_are_rate_limited() {
        let auth = auth();
        assert_eq!(auth.check_password("correct horse", 5), Ok(()));
        for _ in 0..MAX_WRONG_PASSWORDS_PER_MINUTE {
            assert_eq!(auth.check_password("wrong", 5), Err(LoginError::WrongPassword));
        }
        assert_eq!(auth.check_password("correct horse", 64), Err(LoginError::TooManyAttempts));
        assert_eq!(auth.check_password("correct horse", 65), Ok(()));
        let without = Auth::new([7; 32], None, Vec::new(), None);
        assert_eq!(without.check_password("", 5), Err(LoginError::WrongPassword));
    }

    #[test]
    fn a_cookie_is_valid_until_it_expires_is_altered_or_is_logged_out() {
        let auth = auth();
        let set = auth.cookie(100, true).unwrap();
        assert!(set.ends_with("; HttpOnly; SameSite=Strict; Secure"), "{set}");
        let pair = set.split(';').next().unwrap();
        let sent = headers(&[("cookie", &format!("theme=dark; {pair}"))]);
        assert!(auth.is_logged_in(&sent, 101));
        assert!(!auth.is_logged_in(&sent, 100 + COOKIE_LIFETIME_S));
        let longer = pair.replacen("=2592100.", "=9999999.", 1);
        assert_ne!(longer, pair);
        assert!(!auth.is_logged_in(&headers(&[("cookie", &longer)]), 101));
        // The cookie survives a restart with the same key, but not with another.
        assert!(self::auth().is_logged_in(&sent, 101));
        let password = Secret::new("correct horse".to_owned());
        assert!(!Auth::new([8; 32], Some(&password), Vec::new(), None).is_logged_in(&sent, 101));
        auth.logins.end_all().unwrap();
        assert!(!auth.is_logged_in(&sent, 101));
    }

    #[test]
    fn a_logout_a_new_password_or_a_damaged_file_ends_all_logins_for_good() {
        let directory = tempfile::tempdir().unwrap();
        let file = directory.path().join("logins");
        let start = |password: &str| {
            let password = Secret::new(password.to_owned());
            Auth::new([7; 32], Some(&password), Vec::new(), Some(file.clone()))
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
    fn only_addresses_localhost_and_configured_names_are_known_hosts() {
        let auth = auth();
        let is_known = |host: &str| auth.is_known_host(&headers(&[("host", host)]));
        for host in ["localhost:9000", "127.0.0.1", "[::1]:8088", "10.0.0.7:1", "NODE.example.org"]
        {
            assert!(is_known(host), "{host}");
        }
        for host in ["evil.example", "localhost.evil.example", "1.evil.example:80", ""] {
            assert!(!is_known(host), "{host}");
        }
        assert!(!auth.is_known_host(&HeaderMap::new()));
    }

    #[test]
    fn the_origin_must_match_including_its_port() {
        let auth = auth();
        let is_accepted = |origin: &str, site: &str| {
            let host = ("host", "localhost:8088");
            auth.is_same_origin(&headers(&[host, ("origin", origin), ("sec-fetch-site", site)]))
        };
        assert!(is_accepted("http://localhost:8088", "same-origin"));
        assert!(is_accepted("https://node.example.org", "same-origin"), "behind a proxy");
        assert!(!auth.is_same_origin(&headers(&[("origin", "https://node.example.org:9000")])));
        assert!(!is_accepted("http://localhost:3000", "same-site"));
        assert!(!is_accepted("https://node.example.org", "cross-site"));
        assert!(!is_accepted("null", "same-origin"));
        assert!(!auth.is_same_origin(&headers(&[("host", "localhost:8088")])));
    }
}
