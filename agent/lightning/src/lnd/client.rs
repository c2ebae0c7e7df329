//! The client, which chooses between gRPC and REST and fails over from one to the other.
//!
//! A write is repeated on the other transport only if the node certainly did not execute it.

use crate::lnd::config::{Config, Prefer, Transport};
use crate::lnd::convert::ResponseParser;
use crate::lnd::error::{Error, Result};
use crate::lnd::failure::Failure;
use crate::lnd::grpc::{Grpc, GrpcStream};
use crate::lnd::json::Reply;
use crate::lnd::macaroon::Macaroon;
use crate::lnd::permission::{self, AllowList, Audit, Method, audit};
use crate::lnd::rest::{Rest, RestStream};
use crate::lnd::tls::Dialer;
use crate::lnd::version::{Feature, Version};
use futures::future::BoxFuture;
use futures::stream::{BoxStream, StreamExt as _};
use std::collections::VecDeque;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::time::Instant;

/// The number of transport switches that are kept for [`Lnd::take_switches`].
const MAX_SWITCHES: usize = 64;

/// A failover from one transport to the other.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Switch {
    /// The transport that failed.
    pub from: Transport,
    /// The transport that replaced it.
    pub to: Transport,
    /// The failure that caused the switch.
    pub reason: String,
}

/// The client's mutable state.
struct Shared {
    active: Transport,
    active_since: Instant,
    switches: VecDeque<Switch>,
    version: Option<Version>,
    macaroon: Arc<Macaroon>,
}

/// A client of one node, which may be used for concurrent calls. Its state is its connections, the
/// active transport, the macaroon and the node's version.
pub struct Lnd {
    grpc: Option<Grpc>,
    rest: Option<Rest>,
    preferred: Transport,
    retry_preferred: Duration,
    shared: Mutex<Shared>,
    list: AllowList,
}

impl std::fmt::Debug for Lnd {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Lnd(over {})", self.transport())
    }
}

impl Lnd {
    /// Creates a client, without connecting.
    ///
    /// # Errors
    /// [`Error::Invalid`] without any address, or for a host that is neither a name nor an address.
    pub fn new(config: Config) -> Result<Self> {
        Self::with_allow_list(config, permission::FEES)
    }

    /// Creates a client that may call only the methods in `list`.
    pub(crate) fn with_allow_list(config: Config, list: AllowList) -> Result<Self> {
        let Config { grpc, rest, prefer, certificate, macaroon, limits } = config;
        let dialer = |address: &crate::lnd::Address, protocol: &[u8]| {
            Dialer::new(address, &certificate, protocol, limits.connect)
        };

        let grpc_dialer = grpc.map(|address| dialer(&address, b"h2")).transpose()?;
        let fallback_address = certificate.grpc_fallback.as_ref();
        let fallback_dialer = fallback_address.map(|address| dialer(address, b"h2")).transpose()?;
        let grpc = grpc_dialer.map(|dialer| {
            Grpc::new(dialer.with_fallback(fallback_dialer), limits.answer).with_allow_list(list)
        });

        let rest_dialer = rest.map(|address| dialer(&address, b"http/1.1")).transpose()?;
        let rest = rest_dialer.map(|dialer| Rest::new(dialer, limits.answer).with_allow_list(list));

        let preferred = match (prefer, &grpc, &rest) {
            (_, None, None) => return Err(Error::Invalid("no node address is configured".into())),
            (Prefer::Grpc, Some(_), _) | (_, _, None) => Transport::Grpc,
            (Prefer::Rest, _, Some(_)) | (_, None, _) => Transport::Rest,
        };
        let shared = Mutex::new(Shared {
            active: preferred,
            active_since: Instant::now(),
            switches: VecDeque::new(),
            version: None,
            macaroon: Arc::new(macaroon),
        });
        let retry_preferred = limits.retry_preferred;
        Ok(Self { grpc, rest, preferred, retry_preferred, shared, list })
    }

    /// The transport that the next call tries first.
    pub fn transport(&self) -> Transport {
        let mut shared = self.lock();
        if shared.active != self.preferred && shared.active_since.elapsed() >= self.retry_preferred
        {
            shared.active = self.preferred;
            shared.active_since = Instant::now();
        }
        shared.active
    }

    /// The changes of transport since this was last called, oldest first.
    pub fn take_switches(&self) -> Vec<Switch> {
        self.lock().switches.drain(..).collect()
    }

    /// Compares the macaroon's grants with the methods that fee management needs, without a call to
    /// the node. The caller should warn the operator if [`Audit::excess`] is not empty.
    ///
    /// # Errors
    /// [`Error::Invalid`] if the macaroon is not one that lnd baked.
    pub fn audit(&self) -> Result<Audit> {
        self.macaroon().grants().map(|grants| audit(&grants))
    }

    pub(crate) fn macaroon(&self) -> Arc<Macaroon> {
        Arc::clone(&self.lock().macaroon)
    }

    /// Reads the macaroon's file again, and returns its content if that has changed.
    fn renew_macaroon(&self, known: &Macaroon) -> Result<Option<Arc<Macaroon>>> {
        let Some(fresh) = known.read_again()?.map(Arc::new) else { return Ok(None) };
        self.lock().macaroon = Arc::clone(&fresh);
        Ok(Some(fresh))
    }

    /// Sends a request. If the node refuses the macaroon and its file has changed, sends the
    /// request once more with the new macaroon. That is safe, because the node has not executed a
    /// refused request.
    async fn authenticated<A, F>(
        &self,
        method: &'static Method,
        send: impl Fn(Transport, Arc<Macaroon>) -> F,
    ) -> Result<A>
    where
        F: Future<Output = std::result::Result<A, Failure>>,
    {
        let mut macaroon = self.macaroon();
        if macaroon.bytes().is_empty() {
            // The macaroon's file did not exist when the client was created.
            let unavailable = |error: Error| Error::Unavailable { reason: error.to_string() };
            macaroon = self.renew_macaroon(&macaroon).map_err(unavailable)?.unwrap_or(macaroon);
        }

        let mut is_renewed = false;
        loop {
            let response =
                self.exchange(method, |transport| send(transport, Arc::clone(&macaroon)));
            let error = match response.await {
                Ok(response) => return Ok(response),
                Err(failure) => failure.into_error(method),
            };

            // A revoked macaroon yields `Denied`, but a corrupt one yields a general `Refused`, so
            // that case is recognised by decoding the macaroon ourselves.
            let is_refused = matches!(error, Error::Denied { .. })
                || (matches!(error, Error::Refused { .. }) && macaroon.grants().is_err());
            if is_renewed || !is_refused {
                return Err(error);
            }

            let Ok(Some(fresh)) = self.renew_macaroon(&macaroon) else { return Err(error) };
            macaroon = fresh;
            is_renewed = true;
        }
    }

    fn lock(&self) -> MutexGuard<'_, Shared> {
        // Each update under this lock is atomic, so the state is valid even if the lock is
        // poisoned.
        self.shared.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The node's version, which is cached after the first query.
    pub(crate) async fn version(&self) -> Result<Version> {
        let known = self.lock().version;
        match known {
            Some(version) => Ok(version),
            None => self.get_info().await.map(|identity| identity.version),
        }
    }

    pub(crate) fn cache_version(&self, version: Version) {
        if let Some(grpc) = self.grpc.as_ref().filter(|_| !version.has(Feature::FrequentPings)) {
            grpc.use_slow_pings();
        }
        self.lock().version = Some(version);
    }

    /// Clears the cached version, because an unreachable node may be restarting after an upgrade.
    fn forget_version(&self) {
        self.lock().version = None;
    }

    /// Makes a unary call.
    pub(crate) async fn call<A: prost::Message + Default + 'static>(
        &self,
        name: &str,
        request: &impl prost::Message,
    ) -> Result<A> {
        let method = self.list.find(name)?;
        let response = self.call_encoded(method, request.encode_to_vec()).await?;
        response.decode().map_err(|why| Failure::Malformed(why).into_error(method))
    }

    /// Opens a stream and converts its messages with `read`. The stream ends after its first error.
    pub(crate) async fn subscribe<M, T>(
        &self,
        name: &'static str,
        request: &impl prost::Message,
        read: fn(&M) -> Result<T>,
    ) -> Result<BoxStream<'static, Result<T>>>
    where
        M: prost::Message + Default + 'static,
        T: Send + 'static,
    {
        let method = self.list.find(name)?;
        let opened = self.open_encoded(method, request.encode_to_vec()).await?;

        let step = move |messages: Option<Messages>| async move {
            let mut messages = messages?;
            let item = match messages.next().await? {
                Ok(bytes) => M::decode(bytes.as_slice())
                    .map_err(|error| ResponseParser(name).invalid(error.to_string()))
                    .and_then(|message| read(&message)),
                Err(failure) => Err(failure.into_error(method)),
            };
            let rest = item.is_ok().then_some(messages);
            Some((item, rest))
        };
        Ok(futures::stream::unfold(Some(opened), step).boxed())
    }

    /// Makes a unary call with an encoded request. The future is boxed, because the body of an
    /// `async fn` is compiled anew in every crate that awaits it, and this one includes all of HTTP
    /// and TLS.
    fn call_encoded(
        &self,
        method: &'static Method,
        request: Vec<u8>,
    ) -> BoxFuture<'_, Result<Reply>> {
        Box::pin(async move {
            let send = |transport, macaroon| self.unary(transport, method, macaroon, &request);
            self.authenticated(method, send).await
        })
    }

    /// Opens a stream with an encoded request. Boxed for the same reason as [`Self::call_encoded`].
    fn open_encoded(
        &self,
        method: &'static Method,
        request: Vec<u8>,
    ) -> BoxFuture<'_, Result<Messages>> {
        Box::pin(async move {
            let open = |transport, macaroon| self.stream(transport, method, macaroon, &request);
            self.authenticated(method, open).await
        })
    }

    async fn unary(
        &self,
        transport: Transport,
        method: &'static Method,
        macaroon: Arc<Macaroon>,
        request: &[u8],
    ) -> std::result::Result<Reply, Failure> {
        match (transport, &self.grpc, &self.rest) {
            (Transport::Grpc, Some(grpc), _) => {
                grpc.unary(method.name, &macaroon, request).await.map(Reply::Encoded)
            }
            (Transport::Rest, _, Some(rest)) => rest.unary(method.name, &macaroon, request).await,
            _ => Err(Failure::NotSent(format!("no address for {transport}"))),
        }
    }

    async fn stream(
        &self,
        transport: Transport,
        method: &'static Method,
        macaroon: Arc<Macaroon>,
        request: &[u8],
    ) -> std::result::Result<Messages, Failure> {
        match (transport, &self.grpc, &self.rest) {
            (Transport::Grpc, Some(grpc), _) => {
                let stream = grpc.stream(method.name, &macaroon, request).await?;
                Ok(Messages::Grpc(stream))
            }
            (Transport::Rest, _, Some(rest)) => {
                let stream = rest.stream(method.name, &macaroon, request).await?;
                Ok(Messages::Rest(stream))
            }
            _ => Err(Failure::NotSent(format!("no address for {transport}"))),
        }
    }

    /// Tries the active transport and, where that is safe, the other one.
    async fn exchange<A, F>(
        &self,
        method: &'static Method,
        send: impl Fn(Transport) -> F,
    ) -> std::result::Result<A, Failure>
    where
        F: Future<Output = std::result::Result<A, Failure>>,
    {
        let first = self.transport();
        let failure = match send(first).await {
            Ok(response) => return Ok(response),
            Err(failure) => failure,
        };
        if !failure.transport_works() {
            self.forget_version();
        }

        let other = match first {
            Transport::Grpc => self.rest.as_ref().map(|_| Transport::Rest),
            Transport::Rest => self.grpc.as_ref().map(|_| Transport::Grpc),
        };
        let Some(other) = other.filter(|_| failure.may_try_other(method.kind)) else {
            return Err(failure);
        };

        tracing::debug!(method = method.name, from = %first, reason = failure.reason(), "fallback");
        match send(other).await {
            Ok(response) => {
                self.switch(first, other, &failure);
                Ok(response)
            }
            Err(second) if second.transport_works() => {
                self.switch(first, other, &failure);
                Err(second)
            }
            Err(second) => Err(more_informative(failure, second)),
        }
    }

    fn switch(&self, from: Transport, to: Transport, failure: &Failure) {
        let reason = failure.reason();
        tracing::warn!(%from, %to, reason, "switched transport to the node");

        let mut shared = self.lock();
        shared.active = to;
        shared.active_since = Instant::now();
        if shared.switches.len() == MAX_SWITCHES {
            shared.switches.pop_front();
        }
        shared.switches.push_back(Switch { from, to, reason });
    }
}

/// Picks the more informative of two failures. One whose request may have been sent has priority.
fn more_informative(first: Failure, second: Failure) -> Failure {
    match (&first, &second) {
        (_, Failure::Lost(_) | Failure::Malformed(_)) => second,
        (Failure::NotSent(_), Failure::Certificate(_)) => second,
        _ => first,
    }
}

/// An open stream on either transport.
enum Messages {
    Grpc(GrpcStream),
    Rest(RestStream),
}

impl Messages {
    /// The next encoded message; `None` once the node has ended the stream normally.
    async fn next(&mut self) -> Option<std::result::Result<Vec<u8>, Failure>> {
        match self {
            Self::Grpc(stream) => stream.next().await,
            Self::Rest(stream) => stream.next().await,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::lnd::{Certificate, Timeouts};
    use debal_tests::lnd_fake::{Fake, Sample, sample};

    #[tokio::test]
    async fn a_transport_sends_nothing_that_is_not_on_the_allow_list() {
        let fake = Fake::start(sample(&Sample::default())).await;
        let certificate = Certificate::from_pem(fake.certificate_pem().as_bytes()).unwrap();
        let macaroon = Macaroon::from_bytes(fake.admin_macaroon()).unwrap();
        let dialer = |address: String, protocol: &[u8]| {
            let connect = Timeouts::default().connect;
            Dialer::new(&address.parse().unwrap(), &certificate, protocol, connect).unwrap()
        };
        let grpc = Grpc::new(dialer(fake.grpc(), b"h2"), Duration::from_secs(30));
        let rest = Rest::new(dialer(fake.rest(), b"http/1.1"), Duration::from_secs(30));
        let forbidden = [
            "/lnrpc.Lightning/SendPaymentSync",
            "/lnrpc.Lightning/SendCoins",
            "/lnrpc.Lightning/OpenChannelSync",
            "/routerrpc.Router/SendToRouteV2",
            "/lnrpc.Lightning/GetInfo?",
        ];
        let refused = |failure| matches!(failure, Some(Failure::Refused(Error::NotAllowed { .. })));
        for name in forbidden {
            assert!(refused(grpc.unary(name, &macaroon, &[]).await.err()), "{name}");
            assert!(refused(rest.unary(name, &macaroon, &[]).await.err()), "{name}");
            assert!(refused(grpc.stream(name, &macaroon, &[]).await.err()), "{name}");
            assert!(refused(rest.stream(name, &macaroon, &[]).await.err()), "{name}");
        }
        assert!(fake.calls().is_empty());
        assert!(grpc.unary(permission::GET_INFO, &macaroon, &[]).await.is_ok());
        assert!(rest.unary(permission::GET_INFO, &macaroon, &[]).await.is_ok());
        assert_eq!(fake.calls().len(), 2);
    }
}
