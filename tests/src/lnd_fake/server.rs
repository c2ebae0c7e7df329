//! Accepts TLS connections for both interfaces.
//!
//! A connection closes when its interface's [`ListenerState`] changes, when a fault cuts it, or
//! when the [`crate::lnd_fake::Fake`] is dropped.

use crate::lnd_fake::Inner;
use crate::lnd_fake::fault::{Interface, ListenerState};
use hyper_util::rt::{TokioExecutor, TokioIo};
use std::net::SocketAddr;
use std::sync::Arc;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Notify;
use tokio_rustls::TlsAcceptor;

/// Serves one interface on a free port of loopback.
pub(crate) async fn listen(
    inner: &Arc<Inner>,
    wire: Interface,
    acceptor: TlsAcceptor,
) -> (SocketAddr, tokio::task::JoinHandle<()>) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let inner = Arc::clone(inner);
    let accepting = async move {
        loop {
            let Ok((stream, _)) = listener.accept().await else { continue };
            // LND sets this option too. Without it, each response waits for a delayed ACK.
            if stream.set_nodelay(true).is_err() {
                continue;
            }
            tokio::spawn(handle_connection(Arc::clone(&inner), wire, acceptor.clone(), stream));
        }
    };
    (address, tokio::spawn(accepting))
}

async fn handle_connection(
    inner: Arc<Inner>,
    wire: Interface,
    acceptor: TlsAcceptor,
    stream: TcpStream,
) {
    let mut listener = inner.listeners[wire as usize].subscribe();
    let state = *listener.borrow_and_update();
    match state {
        ListenerState::Open => {}
        ListenerState::Refuse => return,
        ListenerState::Hang => {
            let _held_open = stream;
            let _ = listener.changed().await;
            return;
        }
    }

    let close = Arc::new(Notify::new());
    tokio::select! {
        () = serve(inner, wire, acceptor, stream, Arc::clone(&close)) => {}
        () = close.notified() => {}
        _ = listener.changed() => {}
    }
}

async fn serve(
    inner: Arc<Inner>,
    wire: Interface,
    acceptor: TlsAcceptor,
    stream: TcpStream,
    close: Arc<Notify>,
) {
    // The handshake fails if the client refuses the certificate.
    let Ok(stream) = acceptor.accept(stream).await else { return };
    let stream = TokioIo::new(stream);

    // Connection errors are ignored, because the tests check them in the client.
    match wire {
        Interface::Grpc => {
            let service = crate::lnd_fake::grpc::service(inner, close);
            let server = hyper::server::conn::http2::Builder::new(TokioExecutor::new());
            let _ = server.serve_connection(stream, service).await;
        }
        Interface::Rest => {
            let service = crate::lnd_fake::rest::service(inner, close);
            let server = hyper::server::conn::http1::Builder::new();
            let _ = server.serve_connection(stream, service).await;
        }
    }
}
