//! What is configured: where messages go, what is worth one, and when not to ring.
//!
//! Everything is read strictly; addresses are checked before anything is sent.

use super::Fault;
use crate::secret::Secret;
use crate::words::Weight;
use serde::Deserialize;

/// The table `[tell]`. Without a service in it nothing is sent.
#[derive(Clone, Debug, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Telling {
    /// What matters less is not told.
    pub floor: Weight,
    /// Only alarms are told then, the rest afterwards.
    pub quiet: Option<Quiet>,
    /// A SOCKS5 proxy that everything goes through, `HOST:PORT`; Tor's is `127.0.0.1:9050`.
    pub proxy: Option<String>,
    /// A Telegram bot.
    pub telegram: Option<Telegram>,
    /// A topic of ntfy.
    pub ntfy: Option<Ntfy>,
    /// Any other service that takes JSON.
    pub webhook: Option<Webhook>,
    /// Mail.
    pub mail: Option<Mail>,
}

impl Default for Telling {
    fn default() -> Self {
        let floor = Weight::Warning;
        let (quiet, proxy) = (None, None);
        Self { floor, quiet, proxy, telegram: None, ntfy: None, webhook: None, mail: None }
    }
}

impl Telling {
    /// Whether there is anywhere to send messages.
    #[must_use]
    pub(crate) const fn is_on(&self) -> bool {
        self.telegram.is_some()
            || self.ntfy.is_some()
            || self.webhook.is_some()
            || self.mail.is_some()
    }
}

/// A Telegram bot and whom it writes to.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Telegram {
    /// What @BotFather gave.
    pub token: Secret,
    /// The chat, by number or `@channel`.
    #[serde(deserialize_with = "number_or_text")]
    pub chat: String,
    /// The Bot API, if you run your own.
    #[serde(default = "telegram")]
    pub api: String,
}

fn number_or_text<'de, D: serde::Deserializer<'de>>(from: D) -> Result<String, D::Error> {
    #[derive(Deserialize)]
    #[serde(untagged, expecting = "a chat must be a number or an @name")]
    enum Chat {
        Number(i64),
        Text(String),
    }
    Ok(match Chat::deserialize(from)? {
        Chat::Number(number) => number.to_string(),
        Chat::Text(text) => text,
    })
}

fn telegram() -> String {
    "https://api.telegram.org".to_owned()
}

/// A topic of ntfy. Whoever knows its name can read it.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Ntfy {
    /// Server and topic: `https://ntfy.sh/TOPIC`.
    pub url: Secret,
    /// Access token of a protected topic.
    #[serde(default)]
    pub token: Option<Secret>,
}

/// Any service that takes JSON.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Webhook {
    /// Where. Many services put a secret into it.
    pub url: Secret,
    /// Sent as `Authorization: Bearer`.
    #[serde(default)]
    pub token: Option<Secret>,
}

/// How a mail server is spoken to.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Security {
    /// Encrypted from the first byte; port 465.
    Tls,
    /// Encrypted before the login; port 587.
    Starttls,
    /// Not encrypted: only with a server on this machine.
    None,
}

/// Mail by a server that takes it.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Mail {
    /// `HOST:PORT`.
    pub server: String,
    /// By the port, if absent.
    #[serde(default)]
    pub security: Option<Security>,
    /// The login.
    #[serde(default)]
    pub user: Option<String>,
    /// Its password.
    #[serde(default)]
    pub password: Option<Secret>,
    /// The sender's address.
    pub from: String,
    /// Your address.
    pub to: String,
}

/// Quiet hours, UTC.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(try_from = "String")]
pub struct Quiet {
    from_min: u64,
    to_min: u64,
}

impl Quiet {
    /// Whether it is quiet at that time, Unix seconds.
    #[must_use]
    pub(crate) const fn is_at(&self, now_s: u64) -> bool {
        let now_min = now_s / 60 % 1_440;
        if self.from_min <= self.to_min {
            self.from_min <= now_min && now_min < self.to_min
        } else {
            self.from_min <= now_min || now_min < self.to_min
        }
    }
}

impl TryFrom<String> for Quiet {
    type Error = Fault;

    fn try_from(text: String) -> Result<Self, Fault> {
        let minute = |time: &str| {
            let (hour, minute) = time.trim().split_once(':')?;
            let (hour, minute): (u64, u64) = (hour.parse().ok()?, minute.parse().ok()?);
            (hour < 24 && minute < 60).then_some(hour * 60 + minute)
        };
        let ends = text.split_once('-').and_then(|(from, to)| Some((minute(from)?, minute(to)?)));
        let (from_min, to_min) = ends.ok_or_else(|| {
            Fault::new(format!(
                "quiet = {text:?}: expected HH:MM-HH:MM in UTC, such as 22:00-06:30"
            ))
        })?;
        Ok(Self { from_min, to_min })
    }
}
