//! Notifications by mail.
//!
//! A password is only ever sent over an encrypted connection, or to this machine itself.

use super::{Mail, Message, Security, SendError, connect};
use lettre::Address;
use lettre::message::Mailbox;
use lettre::message::header::ContentType;
use lettre::transport::smtp::authentication::{Credentials, Mechanism};
use lettre::transport::smtp::client::{AsyncSmtpConnection, AsyncTokioStream, TlsParameters};
use lettre::transport::smtp::extension::ClientId;
use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::task::{Context, Poll};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio_rustls::client::TlsStream;

/// Submits one mail.
pub async fn send(
    config: &Mail,
    message: &Message,
    proxy: Option<&str>,
    now_s: u64,
) -> Result<(), SendError> {
    let mail = compose(config, message, now_s)?;
    if config.password.is_some() && config.user.is_none() {
        return Err(SendError::new("tell.mail.password needs tell.mail.user"));
    }

    let mut smtp = open(config, proxy).await?;
    if let (Some(user), Some(password)) = (&config.user, &config.password) {
        let mechanisms = [Mechanism::Plain, Mechanism::Login];
        if smtp.server_info().get_auth_mechanism(&mechanisms).is_none() {
            return Err(SendError::new("the mail server offers neither AUTH PLAIN nor AUTH LOGIN"));
        }
        let credentials = Credentials::new(user.clone(), password.reveal().to_owned());
        smtp.auth(&mechanisms, &credentials).await.map_err(smtp_error)?;
    }

    smtp.send(mail.envelope(), &mail.formatted()).await.map_err(smtp_error)?;
    // The mail has been accepted, whatever the server answers to this.
    let _ = smtp.quit().await;
    Ok(())
}

fn smtp_error(error: impl std::fmt::Display) -> SendError {
    SendError::new(format!("mail server: {}", crate::words::line(&error.to_string())))
}

fn compose(config: &Mail, message: &Message, now_s: u64) -> Result<lettre::Message, SendError> {
    let address = |text: &String| {
        let invalid =
            |_| SendError::new(format!("{text:?} is not an email address; expected NAME@HOST"));
        text.parse::<Address>().map_err(invalid)
    };
    let from = address(&config.from)?;

    // Gmail refuses mail without a Message-ID.
    let id = format!("<{now_s}.{:016x}@{}>", getrandom::u64().unwrap_or_default(), from.domain());
    let mail = lettre::Message::builder()
        .from(Mailbox::new(Some("DEBAL".to_owned()), from))
        .to(Mailbox::new(None, address(&config.to)?))
        .subject(&message.title)
        .message_id(Some(id))
        .header(ContentType::TEXT_PLAIN);
    mail.body(message.text.clone()).map_err(|error| SendError::new(error.to_string()))
}

/// The name in EHLO. Some servers refuse a generic one, and the real host name would identify the
/// node. The server learns the sender's domain anyway.
fn greeting(config: &Mail) -> ClientId {
    let sender = config.from.parse::<Address>();
    let domain = sender.as_ref().map(Address::domain).ok();
    let domain = domain.filter(|domain| domain.is_ascii() && domain.contains('.'));
    ClientId::Domain(domain.unwrap_or("debal.invalid").to_owned())
}

/// Connects, through the proxy if there is one, and encrypts the session as configured.
async fn open(config: &Mail, proxy: Option<&str>) -> Result<AsyncSmtpConnection, SendError> {
    let (host, port) = config.server.rsplit_once(':').unwrap_or((&config.server, "587"));
    let port: u16 =
        port.parse().map_err(|_| SendError::new("tell.mail.server must be HOST:PORT"))?;
    // Port 465 is the standard one for SMTP with implicit TLS.
    let security =
        config.security.unwrap_or(if port == 465 { Security::Tls } else { Security::Starttls });

    let stream = connect::tcp(proxy, host, port).await?;
    let peer = stream.peer_addr().map_err(smtp_error)?;
    let is_local = proxy.is_none() && peer.ip().is_loopback();
    let stream: Box<dyn AsyncTokioStream> = match security {
        Security::Tls => Box::new(ImplicitTls(connect::tls(host, stream).await?)),
        Security::None if !is_local => {
            return Err(SendError::new(
                "security = \"none\" is only allowed for a mail server on this machine",
            ));
        }
        Security::Starttls | Security::None => Box::new(stream),
    };

    let greeting = greeting(config);
    let mut smtp =
        AsyncSmtpConnection::connect_with_transport(stream, &greeting).await.map_err(smtp_error)?;
    if matches!(security, Security::Starttls) {
        let name = connect::without_brackets(host).to_owned();
        smtp.starttls(TlsParameters::new(name).map_err(smtp_error)?, &greeting)
            .await
            .map_err(smtp_error)?;
    }
    Ok(smtp)
}

/// A connection that is encrypted from its start. lettre can open one itself, but not through a
/// proxy.
#[derive(Debug)]
struct ImplicitTls(TlsStream<TcpStream>);

impl AsyncTokioStream for ImplicitTls {
    fn peer_addr(&self) -> io::Result<SocketAddr> {
        self.0.get_ref().0.peer_addr()
    }
}

impl AsyncRead for ImplicitTls {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_read(context, buffer)
    }
}

impl AsyncWrite for ImplicitTls {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.0).poll_write(context, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_shutdown(context)
    }
}
