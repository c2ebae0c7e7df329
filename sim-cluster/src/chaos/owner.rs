//! Finds the process behind a loopback connection, from Linux's `/proc`.
//!
//! All members dial the same address of a peer, and their streams are encrypted. So only the
//! operating system can tell a proxy from which side of a partition a connection comes.

use std::path::PathBuf;

/// Whether one of the processes has the connection from `client_port` to `server_port`.
pub(super) fn is_among(processes: &[u32], client_port: u16, server_port: u16) -> bool {
    let Some(socket) = socket_name(client_port, server_port) else { return false };
    let directories =
        processes.iter().filter_map(|id| std::fs::read_dir(format!("/proc/{id}/fd")).ok());
    let mut descriptors = directories.flatten().flatten();
    descriptors.any(|descriptor| descriptor.path().read_link().is_ok_and(|target| target == socket))
}

fn socket_name(client_port: u16, server_port: u16) -> Option<PathBuf> {
    let [client, server] = [client_port, server_port].map(|port| format!(":{port:04X}"));
    std::fs::read_to_string("/proc/net/tcp").ok()?.lines().find_map(|line| {
        let fields: Vec<&str> = line.split_whitespace().collect();
        let [_, local, remote, _, _, _, _, _, _, inode, ..] = fields[..] else { return None };
        let is_match = local.ends_with(&client) && remote.ends_with(&server);
        is_match.then(|| format!("socket:[{inode}]").into())
    })
}
