//! A scripted circuit breaker for tests. It serves plaintext gRPC on loopback with tonic.

#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic)]

pub(crate) mod raw;

/// The service's messages.
#[allow(missing_docs, clippy::all, clippy::pedantic)]
pub mod proto {
    include!("../../../agent/lightning/generated/breaker/circuitbreaker.rs");
}

use futures::future::BoxFuture;
use hyper::Request;
use hyper::body::Incoming;
use hyper_util::rt::{TokioExecutor, TokioIo};
use prost::Message;
use proto::{
    ClearLimitsRequest, GetInfoResponse, Limit, ListLimitsResponse, NodeLimit, UpdateLimitsRequest,
};
use raw::Raw;
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Notify;
use tonic::Status;

/// A fault to inject into one call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    /// The connection closes before the call takes effect.
    CutBefore,
    /// The connection closes after the call has taken effect.
    CutAfter,
    /// The call takes effect, but its response cannot be decoded.
    Garbage,
    /// The call has no effect and gets no response.
    Hang,
    /// The call has no effect and returns this error.
    Refuse(&'static str),
}

/// The state that the server shares with the test.
#[derive(Debug, Default)]
struct Service {
    node_key: String,
    limits: BTreeMap<String, Limit>,
    faults: Vec<(&'static str, Fault)>,
    calls: Vec<String>,
}

/// A running scripted service. It stops when dropped.
pub struct Fake {
    service: Arc<Mutex<Service>>,
    address: SocketAddr,
    task: tokio::task::JoinHandle<()>,
}

impl Fake {
    /// Starts a service that guards a node.
    pub async fn start(node_key: &str) -> Self {
        let service = Service { node_key: node_key.to_owned(), ..Service::default() };
        let service = Arc::new(Mutex::new(service));
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let shared = Arc::clone(&service);
        let task = tokio::spawn(async move {
            let mut connections = tokio::task::JoinSet::new();
            while let Ok((stream, _)) = listener.accept().await {
                connections.spawn(serve(Arc::clone(&shared), stream));
            }
        });
        Self { service, address, task }
    }

    /// The service's address, as `host:port`.
    pub fn address(&self) -> String {
        self.address.to_string()
    }

    /// Injects a fault into the next call of a method.
    pub fn fail(&self, method: &'static str, fault: Fault) {
        self.service.lock().unwrap().faults.push((method, fault));
    }

    /// The rate limit, pending limit and mode of each peer that has limits of its own.
    pub fn limits(&self) -> BTreeMap<String, (i64, i64, i32)> {
        let service = self.service.lock().unwrap();
        let as_tuple = |limit: &Limit| (limit.max_hourly_rate, limit.max_pending, limit.mode);
        service.limits.iter().map(|(peer, limit)| (peer.clone(), as_tuple(limit))).collect()
    }

    /// The method names of all calls so far, in order.
    pub fn calls(&self) -> Vec<String> {
        self.service.lock().unwrap().calls.clone()
    }

    /// How often a method was called so far.
    pub fn count(&self, method: &str) -> usize {
        self.calls().iter().filter(|call| *call == method).count()
    }
}

impl Drop for Fake {
    fn drop(&mut self) {
        self.task.abort();
    }
}

async fn serve(service: Arc<Mutex<Service>>, stream: TcpStream) {
    let close = Arc::new(Notify::new());
    let handle = |request: Request<Incoming>| {
        let method = request.uri().path().rsplit('/').next().unwrap_or_default().to_owned();
        let call = Call { service: Arc::clone(&service), method, close: Arc::clone(&close) };
        async move {
            let mut server = tonic::server::Grpc::new(Raw);
            Ok::<_, std::convert::Infallible>(server.unary(call, request).await)
        }
    };
    let server = hyper::server::conn::http2::Builder::new(TokioExecutor::new());
    tokio::select! {
        _ = server.serve_connection(TokioIo::new(stream), hyper::service::service_fn(handle)) => {}
        () = close.notified() => {}
    }
}

#[derive(Clone)]
struct Call {
    service: Arc<Mutex<Service>>,
    method: String,
    close: Arc<Notify>,
}

impl tonic::server::UnaryService<Vec<u8>> for Call {
    type Response = Vec<u8>;
    type Future = BoxFuture<'static, Result<tonic::Response<Vec<u8>>, Status>>;

    fn call(&mut self, request: tonic::Request<Vec<u8>>) -> Self::Future {
        let call = self.clone();
        Box::pin(async move { call.answer(request.get_ref()).await.map(tonic::Response::new) })
    }
}

impl Call {
    async fn answer(&self, request: &[u8]) -> Result<Vec<u8>, Status> {
        let fault = {
            let mut service = self.service.lock().unwrap();
            service.calls.push(self.method.clone());
            let found = service.faults.iter().position(|(method, _)| *method == self.method);
            found.map(|index| service.faults.remove(index).1)
        };
        match fault {
            Some(Fault::CutBefore) => {
                self.close.notify_one();
                std::future::pending().await
            }
            Some(Fault::Hang) => std::future::pending().await,
            Some(Fault::Refuse(message)) => return Err(Status::unknown(message)),
            _ => {}
        }
        let answer = self.service.lock().unwrap().execute(&self.method, request)?;
        match fault {
            Some(Fault::CutAfter) => {
                self.close.notify_one();
                std::future::pending().await
            }
            Some(Fault::Garbage) => Ok(vec![0xff; 7]),
            _ => Ok(answer),
        }
    }
}

impl Service {
    fn execute(&mut self, method: &str, request: &[u8]) -> Result<Vec<u8>, Status> {
        let invalid = |_| Status::invalid_argument("no such message");
        match method {
            "GetInfo" => {
                let node_key = self.node_key.clone();
                let version = "v0.5.1".to_owned();
                return Ok(GetInfoResponse { node_key, version }.encode_to_vec());
            }
            "ListLimits" => {
                let own = self.limits.iter().map(|(node, limit)| (node, Some(*limit)));
                // The real service also lists peers for which it has counters but no limit.
                let peer_without_limit = "03".repeat(33);
                let all = own.chain([(&peer_without_limit, None)]);
                let limits = all.map(|(node, limit)| NodeLimit { node: node.clone(), limit });
                let default = Limit { max_hourly_rate: 3_600, max_pending: 10, mode: 2 };
                let limits = limits.collect();
                return Ok(
                    ListLimitsResponse { default_limit: Some(default), limits }.encode_to_vec()
                );
            }
            "UpdateLimits" => {
                let request = UpdateLimitsRequest::decode(request).map_err(invalid)?;
                if request.limits.values().any(|limit| !(0..=3).contains(&limit.mode)) {
                    return Err(Status::unknown("unknown mode"));
                }
                self.limits.extend(request.limits);
            }
            "ClearLimits" => {
                let request = ClearLimitsRequest::decode(request).map_err(invalid)?;
                self.limits.retain(|peer, _| !request.nodes.contains(peer));
            }
            _ => return Err(Status::unimplemented("no such method")),
        }
        Ok(Vec::new())
    }
}
