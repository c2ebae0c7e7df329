//! Sets `DEBAL_VERSION`: the package's version and, where it is known, the commit.

use std::path::Path;
use std::process::Command;

fn git(arguments: &[&str]) -> Option<String> {
    let output = Command::new("git").args(arguments).output().ok()?;
    let text = String::from_utf8(output.stdout).ok()?;
    output.status.success().then(|| text.trim().to_owned())
}

/// Has Cargo run this script again when the file `name` in Git's directory changes. Returns whether
/// that file exists.
fn watch(name: &str) -> bool {
    let path = git(&["rev-parse", "--git-path", name]).filter(|path| Path::new(path).exists());
    if let Some(path) = &path {
        println!("cargo::rerun-if-changed={path}");
    }
    path.is_some()
}

fn checked_out_commit() -> Option<String> {
    // Only release builds name the commit. Otherwise every commit would cause a recompilation.
    if std::env::var("PROFILE").ok()? != "release" {
        return None;
    }
    // A copy of the source may lie inside another project's repository.
    if git(&["rev-parse", "--show-prefix"])? != "agent/" {
        return None;
    }
    watch("HEAD");
    // HEAD names a branch, so it does not change with a commit. Its log does, if there is one.
    if !watch("logs/HEAD") && !watch("reftable") {
        watch("refs/heads");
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
