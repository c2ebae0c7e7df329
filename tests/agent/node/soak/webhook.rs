//! The operator's webhook, which can be down.

use super::world::Direction;
use serde_json::Value;
use std::sync::{Arc, Mutex, MutexGuard};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};

/// A notification that a total is low.
#[derive(Clone, Debug, serde::Deserialize)]
pub struct Warning {
    pub id: String,
    pub direction: Direction,
    pub available_sat: u64,
    pub amount_sat: u64,
    pub channels: Vec<String>,
    // Earlier releases lack these, and a closing's reason.
    #[serde(default)]
    pub commands: Vec<String>,
    #[serde(default)]
    pub role_declared: bool,
}

/// A notification that closes an id.
#[derive(Clone, Debug, serde::Deserialize)]
pub struct Closing {
    pub id: String,
    pub direction: Direction,
    #[serde(default)]
    pub reason: String,
    pub message: String,
}

#[derive(Clone, Debug, serde::Deserialize)]
#[serde(tag = "kind", rename_all = "snake_case")]
pub enum Message {
    CapacityLow(Warning),
    CapacityRestored(Closing),
}

#[derive(Default)]
pub struct Inbox {
    pub is_down: bool,
    pub unread: Vec<Message>,
    /// The texts of the other notifications.
    pub ordinary: Vec<String>,
}

impl Inbox {
    fn accept(&mut self, message: Value) {
        if message["kind"].is_null() {
            self.ordinary.push(message["message"].as_str().unwrap().to_owned());
        } else {
            self.unread.push(serde_json::from_value(message).unwrap());
        }
    }
}

pub struct Webhook {
    pub url: String,
    inbox: Arc<Mutex<Inbox>>,
}

async fn receive(mut stream: TcpStream, inbox: Arc<Mutex<Inbox>>) -> Option<()> {
    let mut request = Vec::new();
    let message: Value = loop {
        stream.read_buf(&mut request).await.ok().filter(|length| *length > 0)?;
        if let Some((_, body)) = String::from_utf8_lossy(&request).split_once("\r\n\r\n")
            && let Ok(message) = serde_json::from_str(body)
        {
            break message;
        }
    };

    let is_down = inbox.lock().unwrap().is_down;
    if !is_down {
        inbox.lock().unwrap().accept(message);
    }
    let status = if is_down { "502 Bad Gateway" } else { "200 OK" };
    let response = format!("HTTP/1.1 {status}\r\ncontent-length: 0\r\nconnection: close\r\n\r\n");
    stream.write_all(response.as_bytes()).await.ok()
}

impl Webhook {
    pub async fn start() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}/", listener.local_addr().unwrap());
        let inbox = Arc::default();
        let shared = Arc::clone(&inbox);
        tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                tokio::spawn(receive(stream, Arc::clone(&shared)));
            }
        });
        Self { url, inbox }
    }

    pub fn inbox(&self) -> MutexGuard<'_, Inbox> {
        self.inbox.lock().unwrap()
    }
}
