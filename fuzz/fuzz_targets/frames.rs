//! Custom-message frames, and the stream that they carry.
//!
//! The two modules are private, so they are compiled here, with small limits that inputs reach.
#![no_main]
#![allow(dead_code)]

#[path = "../../agent/net/src/lightning/frame.rs"]
mod frame;
#[path = "../../agent/net/src/lightning/stream.rs"]
mod stream;

mod limits {
    use std::time::Duration;

    pub const LIGHTNING_FRAME_BYTES: usize = 16;
    pub const LIGHTNING_WINDOW_BYTES: usize = 32;
    pub const LIGHTNING_ACK_DELAY: Duration = Duration::ZERO;
    pub const LIGHTNING_LOSS_DEADLINE: Duration = Duration::from_secs(45);
}

use debal_fuzz::{seed, step, steps};
use frame::{Frame, Kind, Opening};
use futures::future::{BoxFuture, ready};
use futures::{AsyncReadExt, AsyncWriteExt, FutureExt};
use std::sync::LazyLock;
use stream::{Shared, Stream};
use tokio::runtime::{Builder, Runtime};

type LightningPeer = ();
type SendMessage = dyn Fn((), Vec<u8>) -> BoxFuture<'static, std::io::Result<()>> + Send + Sync;

static RUNTIME: LazyLock<Runtime> =
    LazyLock::new(|| Builder::new_current_thread().enable_time().build().unwrap());

fn seeds() -> [Vec<u8>; 2] {
    let frame = |offset| Frame {
        kind: Kind::Data,
        from_dialer: true,
        stream: 1,
        offset,
        consumed: 0,
        payload: b"data",
    };
    let opening = Opening { stream: 1, label: b"group" };
    [
        step(0, &opening.encode()),
        [0, 4, 8].map(|offset| step(0x23, &frame(offset).encode())).concat(),
    ]
}

fn run(input: &[u8]) {
    let _runtime = RUNTIME.enter();
    let shared = Shared::new(1, false);
    let mut stream = Stream(shared.clone());
    let send = |(), bytes: Vec<u8>| {
        assert!(Frame::decode(&bytes).is_some());
        ready(Ok(())).boxed()
    };
    for step in steps(input).take(60) {
        if let Some(frame) = Frame::decode(step.bytes) {
            assert_eq!(frame.encode(), step.bytes);
            shared.receive(&frame);
        }
        if let Some(opening) = Opening::decode(step.bytes) {
            assert_eq!(Opening::decode(&opening.encode()), Some(opening));
        }
        stream.read(&mut [0; 15][..usize::from(step.choice & 15)]).now_or_never();
        stream.write(&[0; 15][..usize::from(step.choice >> 4)]).now_or_never();
        shared.run((), &send).now_or_never();
    }
    let mut buffered = [0; 2 * limits::LIGHTNING_WINDOW_BYTES];
    let length = stream.read(&mut buffered).now_or_never().and_then(Result::ok).unwrap_or(0);
    assert!(length <= limits::LIGHTNING_WINDOW_BYTES);
}

libfuzzer_sys::fuzz_target!(init: seed("frames", seeds()), |input: &[u8]| run(input));
