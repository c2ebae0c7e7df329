//! Mail, by the few words of SMTP that handing one in takes.
//!
//! A password only ever goes over an encrypted connection, or to this machine itself.

use super::post::{Proxy, encrypt};
use super::way::connect;
use super::{Fault, Mail, Message, Security};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use std::fmt::Write as _;
use tokio::io::{AsyncBufReadExt, AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, BufReader};

/// Longest line of an answer.
const LINE_MAX_BYTES: u64 = 1_024;
/// Lines of one answer.
const LINES_MAX: usize = 64;
/// Characters of a subject in one encoded word; a word has at most 75 bytes.
const WORD_CHARS: usize = 11;
/// Characters of a line of the body.
const BODY_CHARS: usize = 76;

/// Hands in a mail.
pub async fn send(to: &Mail, message: &Message, proxy: Proxy<'_>, now_s: u64) -> Result<(), Fault> {
    for address in [&to.from, &to.to] {
        let odd = |c: char| c.is_control() || c.is_whitespace() || matches!(c, '<' | '>');
        if !address.contains('@') || address.contains(odd) {
            return Err(Fault::new(format!("{address:?} is no mail address: write NAME@HOST")));
        }
    }
    if to.password.is_some() && to.user.is_none() {
        return Err(Fault::new("tell.mail.password needs tell.mail.user"));
    }
    let (host, port) = to.server.rsplit_once(':').unwrap_or((&to.server, "587"));
    let port: u16 = port.parse().map_err(|_| Fault::new("tell.mail.server is HOST:PORT"))?;
    let security =
        to.security.unwrap_or(if port == 465 { Security::Tls } else { Security::Starttls });
    let stream = connect(proxy, host, port).await?;
    let here =
        proxy.is_none() && stream.peer_addr().is_ok_and(|address| address.ip().is_loopback());
    match security {
        Security::Tls => {
            let mut talk = Talk(BufReader::new(encrypt(host, stream).await?));
            talk.hear(220).await?;
            talk.deliver(to, message, now_s).await
        }
        Security::Starttls => {
            let mut talk = Talk(BufReader::new(stream));
            talk.hear(220).await?;
            talk.ask("EHLO [127.0.0.1]", 250).await?;
            talk.ask("STARTTLS", 220).await?;
            if !talk.0.buffer().is_empty() {
                // Said before the encryption, by whoever sits in between.
                return Err(Fault::new("the mail server spoke out of turn"));
            }
            let mut talk = Talk(BufReader::new(encrypt(host, talk.0.into_inner()).await?));
            talk.deliver(to, message, now_s).await
        }
        Security::None if here => {
            let mut talk = Talk(BufReader::new(stream));
            talk.hear(220).await?;
            talk.deliver(to, message, now_s).await
        }
        Security::None => {
            Err(Fault::new("security = \"none\" is only for a mail server on this machine"))
        }
    }
}

fn lost(error: std::io::Error) -> Fault {
    Fault::new(format!("the connection to the mail server was lost: {error}"))
}

struct Talk<S>(BufReader<S>);

impl<S: AsyncRead + AsyncWrite + Unpin> Talk<S> {
    /// Reads one answer of the same class as `expected`, and returns the text of its lines.
    async fn hear(&mut self, expected: u16) -> Result<Vec<String>, Fault> {
        let mut lines = Vec::new();
        for _ in 0..LINES_MAX {
            let mut bytes = Vec::new();
            (&mut self.0).take(LINE_MAX_BYTES).read_until(b'\n', &mut bytes).await.map_err(lost)?;
            let line = String::from_utf8_lossy(&bytes);
            let code: Option<u16> = line.get(..3).and_then(|code| code.parse().ok());
            lines.push(line.get(4..).unwrap_or_default().to_uppercase());
            match (code, bytes.get(3)) {
                (Some(_), Some(b'-')) => {}
                (Some(code), _) if code / 100 == expected / 100 => return Ok(lines),
                _ if line.is_empty() => return Err(Fault::new("the mail server hung up")),
                _ => {
                    let text = crate::words::line(&line);
                    return Err(Fault::new(format!("the mail server refused: {text}")));
                }
            }
        }
        Err(Fault::new("the answer of the mail server is too long"))
    }

    async fn ask(&mut self, words: &str, expected: u16) -> Result<Vec<String>, Fault> {
        self.0.write_all(format!("{words}\r\n").as_bytes()).await.map_err(lost)?;
        self.0.flush().await.map_err(lost)?;
        self.hear(expected).await
    }

    /// Logs in by a mechanism that the answer to EHLO offers.
    async fn log_in(&mut self, ehlo: &[String], user: &str, password: &str) -> Result<(), Fault> {
        let offers =
            ehlo.iter().filter_map(|line| line.strip_prefix("AUTH")?.strip_prefix([' ', '=']));
        let offered: Vec<&str> = offers.flat_map(str::split_whitespace).collect();
        if offered.is_empty() || offered.contains(&"PLAIN") {
            let login = STANDARD.encode(format!("\0{user}\0{password}"));
            self.ask(&format!("AUTH PLAIN {login}"), 235).await?;
        } else if offered.contains(&"LOGIN") {
            self.ask("AUTH LOGIN", 334).await?;
            self.ask(&STANDARD.encode(user), 334).await?;
            self.ask(&STANDARD.encode(password), 235).await?;
        } else {
            let offered = crate::words::line(&offered.join(", "));
            return Err(Fault::new(format!(
                "the mail server offers {offered}, not PLAIN or LOGIN"
            )));
        }
        Ok(())
    }

    async fn deliver(&mut self, to: &Mail, message: &Message, now_s: u64) -> Result<(), Fault> {
        let ehlo = self.ask("EHLO [127.0.0.1]", 250).await?;
        if let (Some(user), Some(password)) = (&to.user, &to.password) {
            self.log_in(&ehlo, user, password.reveal()).await?;
        }
        self.ask(&format!("MAIL FROM:<{}>", to.from), 250).await?;
        self.ask(&format!("RCPT TO:<{}>", to.to), 250).await?;
        self.ask("DATA", 354).await?;
        self.ask(&format!("{}\r\n.", letter(to, message, now_s)), 250).await?;
        // It is delivered, whatever the goodbye comes to.
        let _ = self.ask("QUIT", 221).await;
        Ok(())
    }
}

/// The mail itself. Encoded, no line of it is too long or begins with a dot.
fn letter(to: &Mail, message: &Message, now_s: u64) -> String {
    let title: Vec<char> = message.title.chars().collect();
    let words = title
        .chunks(WORD_CHARS)
        .map(|word| format!("=?utf-8?B?{}?=", STANDARD.encode(word.iter().collect::<String>())));
    let subject = words.collect::<Vec<_>>().join("\r\n ");
    // Gmail refuses mail without a Message-ID.
    let domain = to.from.rsplit('@').next().unwrap_or_default();
    let id = format!("{now_s}.{:016x}@{domain}", getrandom::u64().unwrap_or_default());
    let mut out = format!(
        "From: DEBAL <{}>\r\nTo: <{}>\r\nSubject: {subject}\r\nDate: {}\r\n\
         Message-ID: <{id}>\r\nMIME-Version: 1.0\r\n\
         Content-Type: text/plain; charset=utf-8\r\nContent-Transfer-Encoding: base64\r\n",
        to.from,
        to.to,
        date(now_s)
    );
    let body = STANDARD.encode(message.text.replace('\n', "\r\n"));
    let body: Vec<char> = body.chars().collect();
    for line in body.chunks(BODY_CHARS) {
        let _ = write!(out, "\r\n{}", line.iter().collect::<String>());
    }
    out
}

/// A date as mails write it.
fn date(now_s: u64) -> String {
    const MONTHS: [&str; 12] =
        ["Jan", "Feb", "Mar", "Apr", "May", "Jun", "Jul", "Aug", "Sep", "Oct", "Nov", "Dec"];
    let (year, month, day) = crate::money::date(now_s / 86_400);
    let month = usize::try_from(month).ok().and_then(|month| MONTHS.get(month.saturating_sub(1)));
    let (month, second) = (month.unwrap_or(&"Jan"), now_s % 86_400);
    let (hour, minute, second) = (second / 3_600, second / 60 % 60, second % 60);
    format!("{day} {month} {year} {hour:02}:{minute:02}:{second:02} +0000")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn dates_are_right_at_the_ends_of_years_and_on_leap_days() {
        assert_eq!(date(0), "1 Jan 1970 00:00:00 +0000");
        assert_eq!(date(951_782_400), "29 Feb 2000 00:00:00 +0000");
        assert_eq!(date(1_798_761_599), "31 Dec 2026 23:59:59 +0000");
        assert_eq!(date(1_798_761_600), "1 Jan 2027 00:00:00 +0000");
    }
}
