//! A client for lnd's `HtlcInterceptor`, which holds each forward until the client resumes or fails
//! it. lnd's REST interface carries this two-way stream over a WebSocket (RFC 6455). This file
//! implements only the parts of that protocol that a local lnd uses.

use crate::lnd::rest::{number, text};
use crate::lnd::{Failed, Rest, Result, failed};
use futures::FutureExt as _;
use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::TcpStream;

const FINAL: u8 = 0x80;
const MASKED: u8 = 0x80;
const TEXT: u8 = 1;
const CLOSE: u8 = 8;
const PING: u8 = 9;
const PONG: u8 = 10;
/// A frame's length byte has this value if the real length follows in two bytes.
const LONG: u8 = 126;

/// A forward that waits for a decision.
#[derive(Clone, Debug)]
pub struct InterceptedForward {
    /// The outgoing channel.
    pub channel: u64,
    /// The outgoing amount.
    pub amount_msat: u64,
    /// The payment hash, in base64.
    pub hash: String,
    circuit_key: Value,
}

/// Holds every forward of one node. When it is dropped, lnd resumes them.
#[derive(Debug)]
pub struct ForwardInterceptor(BufReader<TcpStream>);

impl ForwardInterceptor {
    /// Registers with the node.
    ///
    /// # Errors
    /// The node does not accept the connection.
    pub async fn open(node: &Rest) -> Result<Self> {
        let request = format!(
            "GET /v2/router/htlcinterceptor?method=POST HTTP/1.1\r\nHost: {}\r\n\
             Connection: Upgrade\r\nUpgrade: websocket\r\nSec-WebSocket-Version: 13\r\n\
             Sec-WebSocket-Key: AAAAAAAAAAAAAAAAAAAAAA==\r\nGrpc-Metadata-Macaroon: {}\r\n\r\n",
            node.address,
            node.macaroon_hex()?
        );
        let mut stream = BufReader::new(TcpStream::connect(node.address).await.map_err(failed)?);
        stream.write_all(request.as_bytes()).await.map_err(failed)?;
        let mut head = String::new();
        while !head.ends_with("\r\n\r\n") && stream.read_line(&mut head).await.map_err(failed)? > 0
        {
        }
        if !head.starts_with("HTTP/1.1 101") {
            return Err(Failed(format!("the HTLC interceptor was refused: {}", head.trim())));
        }
        Ok(Self(stream))
    }

    /// The next forward, if one has arrived. Call it every few seconds, to answer lnd's pings.
    ///
    /// # Errors
    /// The node has ended the stream.
    pub async fn try_next(&mut self) -> Result<Option<InterceptedForward>> {
        let mut message = Vec::new();
        // Wait for a frame only in the middle of a message, or if data has arrived already.
        while !message.is_empty() || self.0.fill_buf().now_or_never().is_some() {
            let (flags, payload) = self.read_frame().await.map_err(failed)?;
            match flags & !FINAL {
                PING => self.write_frame(PONG, &payload).await?,
                CLOSE => return Err(Failed("lnd has closed the HTLC interceptor".into())),
                _ if flags & FINAL == 0 => message.extend(payload),
                _ => return parse(&[message, payload].concat()).map(Some),
            }
        }
        Ok(None)
    }

    /// Lets a forward continue.
    ///
    /// # Errors
    /// The node has ended the stream.
    pub async fn resume(&mut self, forward: &InterceptedForward) -> Result<()> {
        self.decide(forward, "RESUME").await
    }

    /// Fails a forward back with `temporary_channel_failure`.
    ///
    /// # Errors
    /// The node has ended the stream.
    pub async fn fail(&mut self, forward: &InterceptedForward) -> Result<()> {
        self.decide(forward, "FAIL").await
    }

    async fn decide(&mut self, forward: &InterceptedForward, action: &str) -> Result<()> {
        let decision = json!({ "incoming_circuit_key": forward.circuit_key, "action": action });
        self.write_frame(TEXT, decision.to_string().as_bytes()).await
    }

    async fn read_frame(&mut self) -> std::io::Result<(u8, Vec<u8>)> {
        let flags = self.0.read_u8().await?;
        let length = match self.0.read_u8().await? {
            short @ ..LONG => u16::from(short),
            LONG => self.0.read_u16().await?,
            _ => return Err(std::io::Error::other("the WebSocket frame is too long")),
        };
        let mut payload = vec![0; length.into()];
        self.0.read_exact(&mut payload).await?;
        Ok((flags, payload))
    }

    async fn write_frame(&mut self, opcode: u8, payload: &[u8]) -> Result<()> {
        let length = u8::try_from(payload.len()).ok().filter(|length| *length < LONG);
        let length = length.ok_or_else(|| Failed("the WebSocket frame is too long".into()))?;
        // A client must mask its frames, and a key of zeros leaves the payload as it is.
        let frame = [&[FINAL | opcode, MASKED | length, 0, 0, 0, 0], payload].concat();
        self.0.write_all(&frame).await.map_err(failed)
    }
}

fn parse(message: &[u8]) -> Result<InterceptedForward> {
    let message: Value = serde_json::from_slice(message).map_err(failed)?;
    let refused = || Failed(format!("the HTLC interceptor has failed: {message}"));
    let forward = message.get("result").ok_or_else(refused)?;
    Ok(InterceptedForward {
        channel: number(forward, "outgoing_requested_chan_id"),
        amount_msat: number(forward, "outgoing_amount_msat"),
        hash: text(forward, "payment_hash").to_owned(),
        circuit_key: forward["incoming_circuit_key"].clone(),
    })
}
