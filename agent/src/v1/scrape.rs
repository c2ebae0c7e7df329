//! Serves a member's metrics. Gauges are read when somebody asks, so an idle agent does nothing.

use crate::api::Service;
use crate::config::AgentConfig;
use crate::error::StartError;
use crate::metrics::{self, Budgets};
use crate::task;
use debal_htlc::HtlcNode;
use debal_protocol::{Node, Now};
use std::sync::Arc;
use std::time::Duration;
use tokio::net::TcpListener;
use tokio::task::JoinHandle;

/// A node that takes longer counts as away: the scrape has to say so before it is given up.
const ANSWER_WITHIN: Duration = Duration::from_millis(1_500);

pub(crate) async fn serve(
    config: &AgentConfig,
    service: &Arc<Service>,
    beside: Option<Arc<dyn HtlcNode>>,
) -> Result<Option<JoinHandle<()>>, StartError> {
    let Some(address) = config.metrics_listen else { return Ok(None) };
    let listener = TcpListener::bind(address)
        .await
        .map_err(StartError::io(format!("metrics_listen: listen on {address}")))?;
    let service = Arc::clone(service);
    let budgets =
        Budgets { hour_msat: config.caps.fees_hour_msat.0, day_msat: config.caps.fees_day_msat.0 };
    let beside = beside.zip(config.lightning.as_ref().map(|lightning| lightning.node.kind()));
    let text = move || text(Arc::clone(&service), beside.clone(), budgets);
    Ok(Some(task::spawn(metrics::serve(listener, text))))
}

async fn text(
    service: Arc<Service>,
    beside: Option<(Arc<dyn HtlcNode>, &'static str)>,
    budgets: Budgets,
) -> String {
    if let Some((node, kind)) = beside {
        let answer = tokio::time::timeout(ANSWER_WITHIN, node.info()).await;
        service.metrics.backend_up(kind, matches!(answer, Ok(Ok(_))));
    }
    let metrics = Arc::clone(&service.metrics);
    let observe = move |node: &Node, now: Now| {
        metrics.observe(&node.status(now), budgets);
        metrics.observe_durable(node.durable(), now.wall_ms);
    };
    if service.driver.look(observe).await.is_err() {
        tracing::debug!("scraped during shutdown; gauges keep their previous values");
    }
    service.metrics.text().unwrap_or_default()
}
