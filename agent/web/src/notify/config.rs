//! The settings of notifications: the services, the minimum weight, and the quiet hours.
//!
//! Unknown keys are refused.

use super::SendError;
use crate::secret::Secret;
use crate::words::Weight;
use serde::Deserialize;

/// The table `[tell]`. Nothing is sent unless it has a service.
#[derive(Clone, Debug, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct NotifyConfig {
    /// The minimum weight, or severity, that a notification needs to be sent.
    pub floor: Weight,
    /// The hours in which only alarms are sent. Other notifications wait until they end.
    pub quiet: Option<QuietHours>,
    /// A SOCKS5 proxy for all services, as `HOST:PORT`. Tor's is `127.0.0.1:9050`.
    pub proxy: Option<String>,
    /// A Telegram bot.
    pub telegram: Option<Telegram>,
    /// An ntfy topic.
    pub ntfy: Option<Ntfy>,
    /// Any other service that accepts JSON.
    pub webhook: Option<Webhook>,
    /// An SMTP server.
    pub mail: Option<Mail>,
}

impl Default for NotifyConfig {
    fn default() -> Self {
        Self {
            floor: Weight::Warning,
            quiet: None,
            proxy: None,
            telegram: None,
            ntfy: None,
            webhook: None,
            mail: None,
        }
    }
}

/// A Telegram bot and the chat that it writes to.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Telegram {
    /// The bot's token from @BotFather.
    pub token: Secret,
    /// The chat, by number or `@channel`.
    #[serde(deserialize_with = "number_or_text")]
    pub chat: String,
    /// The URL of the Bot API, which can be self-hosted.
    #[serde(default = "default_telegram_api")]
    pub api: String,
}

fn number_or_text<'de, D: serde::Deserializer<'de>>(deserializer: D) -> Result<String, D::Error> {
    #[derive(Deserialize)]
    #[serde(untagged, expecting = "a chat must be a number or an @name")]
    enum Chat {
        Number(i64),
        Text(String),
    }
    Ok(match Chat::deserialize(deserializer)? {
        Chat::Number(number) => number.to_string(),
        Chat::Text(text) => text,
    })
}

fn default_telegram_api() -> String {
    "https://api.telegram.org".to_owned()
}

/// An ntfy topic. Anyone who knows the name of an unprotected topic can read it.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Ntfy {
    /// The server and the topic: `https://ntfy.sh/TOPIC`.
    pub url: Secret,
    /// The access token of a protected topic.
    #[serde(default)]
    pub token: Option<Secret>,
}

/// Any service that accepts JSON.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Webhook {
    /// The URL, which for many services contains a secret.
    pub url: Secret,
    /// A token that is sent as `Authorization: Bearer`.
    #[serde(default)]
    pub token: Option<Secret>,
}

/// The encryption of the connection to a mail server.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Security {
    /// Implicit TLS, usually on port 465.
    Tls,
    /// STARTTLS before the login, usually on port 587.
    Starttls,
    /// No encryption, which is only allowed for a server on this machine.
    None,
}

/// An SMTP server, and the addresses of the mails.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Mail {
    /// The server, as `HOST:PORT`.
    pub server: String,
    /// The default is implicit TLS on port 465, and STARTTLS on any other.
    #[serde(default)]
    pub security: Option<Security>,
    /// The user name.
    #[serde(default)]
    pub user: Option<String>,
    /// The user's password.
    #[serde(default)]
    pub password: Option<Secret>,
    /// The sender's address.
    pub from: String,
    /// The recipient's address.
    pub to: String,
}

/// The quiet hours, as minutes after midnight UTC. They can span midnight.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(try_from = "String")]
pub struct QuietHours {
    from_min: u64,
    to_min: u64,
}

impl QuietHours {
    /// Whether a Unix time is within the quiet hours.
    pub(crate) const fn is_at(&self, now_s: u64) -> bool {
        let now_min = now_s / 60 % 1_440;
        if self.from_min <= self.to_min {
            self.from_min <= now_min && now_min < self.to_min
        } else {
            self.from_min <= now_min || now_min < self.to_min
        }
    }
}

impl TryFrom<String> for QuietHours {
    type Error = SendError;

    fn try_from(text: String) -> Result<Self, SendError> {
        let parse_time = |time: &str| {
            let (hour, minute) = time.trim().split_once(':')?;
            let hour: u64 = hour.parse().ok()?;
            let minute: u64 = minute.parse().ok()?;
            (hour < 24 && minute < 60).then_some(hour * 60 + minute)
        };
        let ends =
            text.split_once('-').and_then(|(from, to)| Some((parse_time(from)?, parse_time(to)?)));
        let (from_min, to_min) = ends.ok_or_else(|| {
            SendError::new(format!(
                "quiet = {text:?}: expected HH:MM-HH:MM in UTC, such as 22:00-06:30"
            ))
        })?;
        Ok(Self { from_min, to_min })
    }
}
