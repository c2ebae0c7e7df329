//! Finds out whether lnd's optional services can be reached, with calls that change nothing.
//!
//! lnd can be built without them, and a proxy may forward only some.

use crate::lnd::payments::method::{
    PAYMENTS, QUERY_MISSION_CONTROL, SUBSCRIBE_INVOICE, TRACK_PAYMENT,
};
use crate::lnd::permission::ESTIMATE_FEE;
use crate::lnd::proto::{invoicesrpc, routerrpc};
use crate::lnd::{Config, Error, Lnd, Result, covers};
use futures::StreamExt as _;
use std::time::Duration;

const PROBE_TIMEOUT: Duration = Duration::from_secs(10);

/// A part of lnd that a build or a proxy can leave out.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Service {
    /// Holds the HTLC that returns in a rebalance.
    HoldInvoices,
    /// Sends and tracks payments.
    Payments,
    /// The same service as `Payments`, but probed with `QueryMissionControl`, which a read-only
    /// macaroon for `observe` allows.
    RoutingResults,
    /// Estimates on-chain fees.
    FeeEstimates,
}

impl Service {
    /// The service's name in a proxy's rules and in lnd's build tags.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::HoldInvoices => "invoicesrpc",
            Self::Payments | Self::RoutingResults => "routerrpc",
            Self::FeeEstimates => "walletrpc",
        }
    }

    const fn method(self) -> &'static str {
        match self {
            Self::HoldInvoices => SUBSCRIBE_INVOICE,
            Self::Payments => TRACK_PAYMENT,
            Self::RoutingResults => QUERY_MISSION_CONTROL,
            Self::FeeEstimates => ESTIMATE_FEE,
        }
    }
}

/// The result of a probe.
#[derive(Debug)]
pub enum Availability {
    /// The service has responded.
    Available,
    /// The node responds, but this service does not.
    Missing(Error),
    /// The macaroon does not allow the probe, or the node did not respond.
    Unknown,
}

/// Tests for services with calls that change nothing.
#[derive(Debug)]
pub struct ServiceProbe(Lnd);

impl ServiceProbe {
    /// Creates a probe, without connecting.
    pub fn new(config: Config) -> Result<Self> {
        Lnd::with_allow_list(config, PAYMENTS).map(Self)
    }

    /// Calls one service.
    pub async fn check(&self, service: Service) -> Availability {
        if self.0.macaroon().grants().is_ok_and(|grants| !covers(&grants, service.method())) {
            return Availability::Unknown;
        }
        let Ok(result) = tokio::time::timeout(PROBE_TIMEOUT, self.call(service)).await else {
            return Availability::Unknown;
        };

        match result {
            // These errors come from the service itself, which has rejected our dummy arguments or
            // sent too much. So they also show that it is there.
            Ok(())
            | Err(Error::Refused { .. } | Error::NotFound { .. } | Error::TooLarge { .. }) => {
                Availability::Available
            }
            Err(Error::Starting { .. } | Error::Locked { .. }) => Availability::Unknown,
            Err(error) if self.0.get_info().await.is_ok() => Availability::Missing(error),
            Err(_) => Availability::Unknown,
        }
    }

    async fn call(&self, service: Service) -> Result<()> {
        let method = service.method();
        let discard = |_: &()| Ok(());
        let mut stream = match service {
            Service::FeeEstimates => return self.0.estimate_fee(6).await.map(drop),
            Service::RoutingResults => {
                let response = self.0.call::<routerrpc::QueryMissionControlResponse>(method, &());
                return response.await.map(drop);
            }
            Service::HoldInvoices => {
                // The hash is too short on purpose, so that lnd refuses at once. With a hash of the
                // right length, it would wait for the invoice to appear.
                let request = invoicesrpc::SubscribeSingleInvoiceRequest { r_hash: vec![0; 3] };
                self.0.subscribe(method, &request, discard).await?
            }
            Service::Payments => {
                let request = routerrpc::TrackPaymentRequest {
                    payment_hash: vec![0; 32],
                    no_inflight_updates: false,
                };
                self.0.subscribe(method, &request, discard).await?
            }
        };

        stream.next().await.unwrap_or(Ok(()))
    }
}
