//! The page or the terminal over an agent that is none, to look at; or over a running one.
//!
//! `cargo run -p debal-web --example look -- WHAT`, where WHAT is a number of channels, `member`,
//! `ring-MEMBERS`, `first`, `top` or the path of a control socket.

#[allow(dead_code, clippy::unwrap_used, reason = "it is shared with the tests")]
#[path = "../tests/suite/fake/mod.rs"]
mod fake;

use debal_web::{Setup, Socket, Source, Web};
use fake::Fake;
use std::sync::Arc;
use std::time::Duration;

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let what = std::env::args().nth(1).unwrap_or_else(|| "12".to_owned());
    if what.contains('/') {
        return serve(Arc::new(Socket::new(what)), || {});
    }
    let fake = Arc::new(match what.as_str() {
        "first" => Fake::first_start(),
        "member" => Fake::member(),
        "top" => Fake::with_channels(40),
        ring if ring.starts_with("ring-") => Fake::ring(ring["ring-".len()..].parse()?),
        count => Fake::with_channels(count.parse()?),
    });
    if what == "top" {
        return Ok(debal_web::top(fake)?);
    }
    let moving = Arc::clone(&fake);
    serve(fake, move || {
        if what != "first" {
            moving.move_between(3, 0, 25_000_000);
        }
    })
}

fn serve(
    source: Arc<dyn Source>,
    now_and_then: impl Fn(),
) -> Result<(), Box<dyn std::error::Error>> {
    tokio::runtime::Runtime::new()?.block_on(async {
        let web = Web::open(Setup::default(), source).await?;
        println!("{}", web.door().link(None)?);
        tokio::spawn(web.run());
        loop {
            tokio::time::sleep(Duration::from_secs(10)).await;
            now_and_then();
        }
    })
}
