//! The control socket of a running cluster, and the commands `fault` and `link` that use it.
//! Requests and responses are lines of JSON, as on an agent's socket.

use crate::error::ClusterError;
use crate::fault::{Fault, FaultHandle};
use clap::{Args, Subcommand};
use debal_web::{ControlClient, ControlError, LoginLinks};
use serde::Deserialize;
use serde_json::json;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::time::Duration;
use std::{fs, io};
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::{UnixListener, UnixStream};

const SOCKET_NAME: &str = "cluster.sock";
pub(super) const UP_DIRECTORY: &str = "cluster-up";
const RUN_DIRECTORY: &str = "cluster-run";
const REQUEST_MAX_BYTES: u64 = 4_096;
/// Long, because the cluster may have to wait for several elections before it can inject a fault.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(3_600);

#[derive(Debug, Subcommand)]
pub(super) enum RemoteCommand {
    /// Inject a fault into a running cluster
    Fault {
        /// kill-leader, kill:NAME, restart:NAME, partition, heal or fail-hop
        #[arg(value_parser = str::parse::<Fault>)]
        fault: Fault,
        #[command(flatten)]
        target: Target,
    },
    /// Print a new login link for the live page of a running cluster
    Link {
        #[command(flatten)]
        target: Target,
    },
}

#[derive(Debug, Args)]
pub(super) struct Target {
    /// The --out of that cluster [default: cluster-up, or else cluster-run]
    #[arg(long, value_name = "DIR")]
    out: Option<PathBuf>,
}

impl Target {
    /// A client for the cluster in `--out`, or else in the first default directory that has one.
    fn client(&self) -> Result<ControlClient, ClusterError> {
        let defaults = || vec![UP_DIRECTORY.into(), RUN_DIRECTORY.into()];
        let directories = self.out.clone().map_or_else(defaults, |out| vec![out]);
        for directory in &directories {
            let client = ControlClient::new(directory.join(SOCKET_NAME));
            if client.is_listening() {
                return Ok(client);
            }
        }
        Err(ClusterError::Failed(format!(
            "no cluster is running in {}; start one with `sim-cluster up`, or pass its --out",
            directories[0].display()
        )))
    }
}

impl RemoteCommand {
    pub(super) async fn run(&self) -> Result<(), ClusterError> {
        let (target, request) = match self {
            Self::Fault { fault, target } => (target, json!({ "op": "fault", "fault": fault })),
            Self::Link { target } => (target, json!({ "op": "link" })),
        };
        match target.client()?.call_json::<String>(request, RESPONSE_TIMEOUT).await {
            Ok(answer) => println!("{answer}"),
            Err(ControlError::Refused { refusal, .. }) => {
                return Err(ClusterError::Failed(refusal.message));
            }
            Err(error) => return Err(ClusterError::Failed(error.to_string())),
        }
        Ok(())
    }
}

#[derive(Deserialize)]
#[serde(tag = "op", rename_all = "snake_case")]
enum Request {
    Fault { id: u64, fault: Fault },
    Link { id: u64 },
}

/// The path of a socket that is being served. Dropping it removes the socket.
pub(super) struct ControlSocket(PathBuf);

impl ControlSocket {
    pub(super) async fn serve(
        out: &Path,
        faults: FaultHandle,
        login_links: Option<LoginLinks>,
    ) -> Result<Self, ClusterError> {
        let path = out.join(SOCKET_NAME);
        if UnixStream::connect(&path).await.is_ok() {
            let text = format!("a cluster is running in {}; pass another --out", out.display());
            return Err(ClusterError::Usage(text));
        }

        let listener =
            listen(out, &path).map_err(|error| ClusterError::io("listen at", &path, &error))?;
        tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                tokio::spawn(handle_connection(stream, faults.clone(), login_links.clone()));
            }
        });
        Ok(Self(path))
    }
}

impl Drop for ControlSocket {
    fn drop(&mut self) {
        // If this fails, the next cluster replaces the stale socket.
        drop(fs::remove_file(&self.0));
    }
}

fn listen(directory: &Path, path: &Path) -> io::Result<UnixListener> {
    fs::create_dir_all(directory)?;
    if path.exists() {
        fs::remove_file(path)?;
    }
    let listener = UnixListener::bind(path)?;
    fs::set_permissions(path, fs::Permissions::from_mode(0o600))?;
    Ok(listener)
}

/// Reads one request, and writes its response.
async fn handle_connection(
    mut stream: UnixStream,
    faults: FaultHandle,
    login_links: Option<LoginLinks>,
) -> io::Result<()> {
    let mut line = String::new();
    BufReader::new((&mut stream).take(REQUEST_MAX_BYTES)).read_line(&mut line).await?;

    let (id, result) = match serde_json::from_str(&line)? {
        Request::Fault { id, fault } => {
            (id, faults.inject(fault).await.map_err(|error| error.to_string()))
        }
        Request::Link { id } => {
            let link = login_links.and_then(|login_links| login_links.link(None).ok());
            (id, link.ok_or_else(|| "the live page is not available".to_owned()))
        }
    };

    let answer = match result {
        Ok(text) => json!({ "id": id, "ok": text }),
        Err(message) => json!({ "id": id, "error": { "kind": "refused", "message": message } }),
    };
    stream.write_all(format!("{answer}\n").as_bytes()).await
}
