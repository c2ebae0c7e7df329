//! The client against the scripted node, every scenario over both transports.
//!
//! Nothing here may depend on how fast the machine is: waits end by events or by the client's own
//! deadlines, and no elapsed time is asserted.

mod credentials;
mod fallback;
mod faults;
mod payments;
mod reads;
mod writes;

use debal_lightning::lnd::{Certificate, Config, Lnd, Macaroon, Prefer, Timeouts, Transport};
use debal_tests::lnd_fake::{Fake, Interface, Sample, sample};
use std::time::Duration;

/// Both transports.
const BOTH: [Transport; 2] = [Transport::Grpc, Transport::Rest];
/// Longest wait for one condition, on a busy machine.
const LIMIT: Duration = Duration::from_secs(60);

/// Deadlines that no healthy call meets on a busy machine, and that a hung one ends soon enough.
fn limits() -> Timeouts {
    let long = Duration::from_secs(60);
    Timeouts { connect: long, answer: long, retry_preferred: Duration::from_secs(3_600) }
}

/// Short deadlines, for what is meant to hang.
fn impatient() -> Timeouts {
    Timeouts { connect: Duration::from_secs(2), answer: Duration::from_secs(2), ..limits() }
}

fn wire(transport: Transport) -> Interface {
    match transport {
        Transport::Grpc => Interface::Grpc,
        Transport::Rest => Interface::Rest,
    }
}

fn other(transport: Transport) -> Transport {
    match transport {
        Transport::Grpc => Transport::Rest,
        Transport::Rest => Transport::Grpc,
    }
}

/// Settings for a fake with this macaroon; no address yet.
fn config(fake: &Fake, macaroon: Vec<u8>) -> Config {
    let certificate = Certificate::from_pem(fake.certificate_pem().as_bytes()).unwrap();
    let macaroon = Macaroon::from_bytes(macaroon).unwrap();
    Config { limits: limits(), ..Config::new(certificate, macaroon, Prefer::Grpc) }
}

/// A client that knows one transport only.
fn only(fake: &Fake, transport: Transport) -> Lnd {
    only_with(fake, transport, config(fake, fake.least_privilege_macaroon()))
}

fn only_with(fake: &Fake, transport: Transport, config: Config) -> Lnd {
    let config = match transport {
        Transport::Grpc => Config { grpc: Some(fake.grpc().parse().unwrap()), ..config },
        Transport::Rest => Config { rest: Some(fake.rest().parse().unwrap()), ..config },
    };
    Lnd::new(config).unwrap()
}

/// A client that knows both transports and prefers one.
fn both(fake: &Fake, preferred: Transport, limits: Timeouts) -> Lnd {
    let prefer = match preferred {
        Transport::Grpc => Prefer::Grpc,
        Transport::Rest => Prefer::Rest,
    };
    let config = Config {
        grpc: Some(fake.grpc().parse().unwrap()),
        rest: Some(fake.rest().parse().unwrap()),
        prefer,
        limits,
        ..config(fake, fake.least_privilege_macaroon())
    };
    Lnd::new(config).unwrap()
}

async fn usual() -> Fake {
    Fake::start(sample(&Sample::default())).await
}

async fn version(version: &'static str) -> Fake {
    Fake::start(sample(&Sample { version, ..Sample::default() })).await
}
