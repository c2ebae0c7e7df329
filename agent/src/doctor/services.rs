//! Checks that lnd's address leads to every service that the configuration needs.

use super::{Check, Doctor, Finding, Severity};
use crate::node::{self, Requirements, Task};
use debal_lightning::lnd::LndConfig;
use debal_lightning::lnd::services::{Availability, Service, ServiceProbe};
use std::sync::Arc;
use tokio::sync::Mutex;

/// Which of lnd's gRPC services are tested with a probe call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Probes {
    None,
    /// Only the services whose absence is an error.
    Required,
    All,
}

/// The services that a probe has reached. They are not probed again, because lnd logs each probe as
/// an error.
pub(super) type Reached = Arc<Mutex<Vec<Service>>>;

struct Dependency {
    service: Service,
    is_required: bool,
    consequence: &'static str,
}

fn dependencies(needs: &Requirements) -> Vec<Dependency> {
    let required = |service, consequence| Dependency { service, is_required: true, consequence };
    let mut dependencies = if needs.tasks().contains(&Task::Settle) {
        vec![
            required(Service::HoldInvoices, "without hold invoices, nothing can be rebalanced"),
            required(Service::Payments, "without payments, nothing can be rebalanced"),
        ]
    } else {
        let optional =
            |service, consequence| Dependency { service, is_required: false, consequence };
        vec![
            optional(Service::HoldInvoices, "the agent can observe, but not rebalance"),
            optional(Service::RoutingResults, "failed forwards cannot be observed"),
        ]
    };

    dependencies.push(Dependency {
        service: Service::FeeEstimates,
        is_required: false,
        consequence: "on-chain fees cannot be estimated",
    });
    dependencies
}

/// The findings for services that are missing, or required and not confirmed.
pub(super) async fn examine(doctor: &Doctor, place: &LndConfig, probes: Probes) -> Vec<Finding> {
    let mut findings = Vec::new();
    let Ok(Ok(probe)) = node::lnd_config(place).map(ServiceProbe::new) else { return findings };

    let mut reached = doctor.reached.lock().await;
    for Dependency { service, is_required, consequence } in dependencies(&doctor.needs) {
        let is_wanted = probes == Probes::All || (probes == Probes::Required && is_required);
        if !is_wanted || reached.contains(&service) {
            continue;
        }

        let name = service.name();
        match probe.check(service).await {
            Availability::Available => reached.push(service),
            Availability::Missing(error) => findings.push(Finding::new(
                Check::Services,
                if is_required { Severity::Error } else { Severity::Warning },
                format!("lnd's {name} cannot be reached; {consequence} ({error})"),
                format!(
                    "Set lightning.grpc to lnd's own gRPC port, or have the proxy forward {name}. \
                     Without a proxy, use a build of lnd with that tag, such as an official release"
                ),
            )),
            Availability::Unknown if is_required => findings.push(Finding::new(
                Check::Services,
                Severity::Skipped,
                format!("lnd's {name} was not checked: no permission, or no response"),
                "Remove any other errors, and run `debal doctor` again",
            )),
            Availability::Unknown => {}
        }
    }
    findings
}
