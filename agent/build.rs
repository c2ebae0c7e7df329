//! Sets `DEBAL_VERSION`: the package's version and, where it is known, the commit.

use std::path::Path;
use std::process::Command;

fn git(arguments: &[&str]) -> Option<String> {
    let output = Command::new("git").args(arguments).output().ok()?;
    let text = String::from_utf8(output.stdout).ok()?;
    output.status.success().then(|| text.trim().to_owned())
}

fn checked_out_commit() -> Option<String> {
    // A copy of the source may lie inside another project's repository.
    if git(&["rev-parse", "--show-prefix"])? != "agent/" {
        return None;
    }
    // HEAD names a branch, so its log is the file that changes with every commit.
    for name in ["HEAD", "logs/HEAD"] {
        let path = git(&["rev-parse", "--git-path", name])?;
        if Path::new(&path).exists() {
            println!("cargo::rerun-if-changed={path}");
        }
    }
    git(&["rev-parse", "--short=8", "HEAD"])
}

fn main() {
    println!("cargo::rerun-if-env-changed=DEBAL_COMMIT");
    let given = std::env::var("DEBAL_COMMIT").ok().filter(|commit| !commit.is_empty());
    let version = env!("CARGO_PKG_VERSION");
    match given.or_else(checked_out_commit) {
        Some(commit) => println!("cargo::rustc-env=DEBAL_VERSION={version} ({commit})"),
        None => println!("cargo::rustc-env=DEBAL_VERSION={version}"),
    }
}
