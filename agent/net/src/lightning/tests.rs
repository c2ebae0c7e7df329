//! Tests two links over a simulated connection that can lose messages.

#![allow(clippy::unwrap_used)]

use std::sync::{
    OnceLock,
    atomic::{AtomicUsize, Ordering},
};
use std::time::Duration;

use futures::{AsyncReadExt, AsyncWriteExt};

use super::*;
use crate::limits::LIGHTNING_WINDOW_BYTES;

const PEERS: [LightningPeer; 2] = [LightningPeer([2; 33]), LightningPeer([3; 33])];

#[derive(Default)]
struct Wire {
    links: [OnceLock<LightningLink>; 2],
    /// The number of upcoming messages that are lost.
    lose: AtomicUsize,
    bytes: AtomicUsize,
}

fn endpoint(wire: &Arc<Wire>, own: usize) -> LightningTransport {
    let shared = Arc::clone(wire);
    let (link, transport) = LightningLink::new(move |_, message| {
        shared.bytes.fetch_add(message.len(), Ordering::Relaxed);
        let one_less = |left: usize| left.checked_sub(1);
        let lost = shared.lose.try_update(Ordering::Relaxed, Ordering::Relaxed, one_less).is_ok();
        let wire = Arc::clone(&shared);
        Box::pin(async move {
            if let Some(link) = wire.links[1 - own].get().filter(|_| !lost) {
                link.receive(PEERS[own], &message);
            }
            Ok(())
        })
    });
    assert!(wire.links[own].set(link).is_ok());
    transport
}

async fn connected() -> (Arc<Wire>, Stream, Stream) {
    let wire = Arc::<Wire>::default();
    let dialer = endpoint(&wire, 0);
    let mut listener = endpoint(&wire, 1);
    let dialled = dialer.link.dial(PEERS[1]).await.unwrap();
    (wire, dialled, listener.accepted.recv().await.unwrap().1)
}

async fn read_error(stream: &mut Stream) -> ErrorKind {
    stream.read_exact(&mut [0; 16]).await.unwrap_err().kind()
}

#[test]
fn an_address_names_its_node() {
    assert_eq!(LightningPeer::from_address(&PEERS[0].address()), Some(PEERS[0]));
    assert_eq!(LightningPeer::from_address(&"/ip4/127.0.0.1/tcp/1".parse().unwrap()), None);
}

#[tokio::test(start_paused = true)]
async fn a_megabyte_arrives_whole_and_waits_for_a_slow_reader() {
    let (wire, mut writer, mut reader) = connected().await;
    let sent: Vec<u8> = (0..1 << 20).map(|index: u32| (index % 251) as u8).collect();
    let copy = sent.clone();
    let writing = tokio::spawn(async move { writer.write_all(&copy).await.map(|()| writer) });
    tokio::time::sleep(Duration::from_secs(10)).await;
    assert!(wire.bytes.load(Ordering::Relaxed) < LIGHTNING_WINDOW_BYTES + 100);
    let mut received = vec![0; sent.len()];
    reader.read_exact(&mut received).await.unwrap();
    assert!(received == sent);
    let mut writer = writing.await.unwrap().unwrap();
    // Everything is acknowledged, so an idle stream stays open.
    tokio::time::sleep(LIGHTNING_LOSS_DEADLINE * 3).await;
    reader.write_all(b"ok").await.unwrap();
    writer.read_exact(&mut [0; 2]).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_lost_message_ends_both_sides_and_no_later_byte_is_read() {
    for followed in [true, false] {
        let (wire, mut writer, mut reader) = connected().await;
        wire.lose.store(1, Ordering::Relaxed);
        writer.write_all(b"lost").await.unwrap();
        tokio::time::sleep(Duration::from_secs(1)).await;
        if followed {
            writer.write_all(&[7; 16]).await.unwrap();
        }
        let expected = if followed {
            (ErrorKind::InvalidData, ErrorKind::ConnectionReset)
        } else {
            (ErrorKind::ConnectionReset, ErrorKind::TimedOut)
        };
        assert_eq!((read_error(&mut reader).await, read_error(&mut writer).await), expected);
    }
}

#[tokio::test(start_paused = true)]
async fn a_peer_that_ignores_the_window_is_reset() {
    let (wire, dialled, mut reader) = connected().await;
    for part in 0..3 {
        let stream = dialled.0.id;
        let offset = part << 14;
        let payload = &[0; 1 << 14];
        let frame =
            Frame { kind: Kind::Data, from_dialer: true, stream, offset, consumed: 0, payload };
        wire.links[1].get().unwrap().receive(PEERS[0], &frame.encode());
    }
    let mut read = Vec::new();
    assert_eq!(reader.read_to_end(&mut read).await.unwrap_err().kind(), ErrorKind::InvalidData);
    assert_eq!(read.len(), LIGHTNING_WINDOW_BYTES);
}

#[tokio::test(start_paused = true)]
async fn random_messages_keep_one_stream_and_get_few_answers() {
    let wire = Arc::<Wire>::default();
    let transport = endpoint(&wire, 1);
    let mut random = blake3::Hasher::new().update(b"frames").finalize_xof();
    for _ in 0..100_000 {
        let mut bytes = [0; 40];
        random.fill(&mut bytes);
        // Mostly valid kinds and few stream ids, or nearly all would fail the first check.
        bytes[0] &= 0x83;
        bytes[1..13].iter_mut().for_each(|byte| *byte &= u8::from(*byte > 240));
        transport.link.receive(PEERS[0], &bytes[..usize::from(bytes[39]) % 40]);
    }
    tokio::time::sleep(Duration::from_secs(1)).await;
    assert!(transport.link.streams().open.len() <= 1);
    assert!(transport.accepted.len() < 100 && wire.bytes.load(Ordering::Relaxed) < 2_000);
}
