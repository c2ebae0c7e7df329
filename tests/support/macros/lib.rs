//! The `needs` attribute, which `debal-test-support` re-exports.
//!
//! Rust's test harness cannot skip a running test, so requirements are checked at compile time.

#![allow(clippy::expect_used, clippy::panic)]

use proc_macro::{Delimiter, Group, Punct, Spacing, TokenStream, TokenTree};
use std::env::{split_paths, var_os};
use std::path::PathBuf;

const BROWSERS: [&str; 4] = ["chromium", "chromium-browser", "google-chrome", "chrome"];
/// This script updates its own time stamp, so that cargo checks the requirements again.
const LND_BUILD_SCRIPT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../lnd/build.sh");

/// Marks a test as ignored, with the reason, unless all its requirements are met.
///
/// A requirement is `lnd`, `chromium`, `faketime`, or an environment variable that must be set.
#[proc_macro_attribute]
pub fn needs(requirements: TokenStream, test: TokenStream) -> TokenStream {
    let mut missing = Vec::new();
    // Cargo compiles a test again when a file or variable that it includes has changed.
    let mut inputs = format!("const _: &str = include_str!({LND_BUILD_SCRIPT:?});");
    for requirement in requirements.to_string().split(',').map(str::trim) {
        let (is_met, description, variable) = match requirement {
            "lnd" => (has_lnd(), "lnd from tests/lnd/build.sh", Some("DEBAL_LND_BIN")),
            "chromium" => (has_browser(), "Chromium", None),
            "faketime" => (has_faketime(), "libfaketime", None),
            name if name.starts_with("DEBAL_") => (var_os(name).is_some(), name, Some(name)),
            other => panic!("unknown requirement `{other}`"),
        };
        if let Some(name) = variable {
            inputs += &format!("const _: Option<&str> = option_env!({name:?});");
        }
        if !is_met {
            missing.push(description.to_owned());
        }
    }

    let mut output = parse(&inputs);
    if !missing.is_empty() {
        let reason = format!("needs {}", missing.join(" and "));
        let attribute = Group::new(Delimiter::Bracket, parse(&format!("ignore = {reason:?}")));
        output.extend([TokenTree::from(Punct::new('#', Spacing::Alone)), attribute.into()]);
    }
    output.extend(test);
    output
}

fn parse(code: &str) -> TokenStream {
    code.parse().expect("generated code is valid")
}

/// Looks for lnd in the same places as `debal_nodes::lnd::programs`.
fn has_lnd() -> bool {
    let path = |variable| var_os(variable).map(PathBuf::from);
    let cache = path("XDG_CACHE_HOME").or_else(|| Some(path("HOME")?.join(".cache")));
    let directory = path("DEBAL_LND_BIN").or_else(|| Some(cache?.join("debal-lnd")));
    directory.is_some_and(|directory| directory.join("lnd").is_file())
}

fn has_faketime() -> bool {
    let directory = PathBuf::from(format!("/usr/lib/{}-linux-gnu", std::env::consts::ARCH));
    directory.join("faketime/libfaketimeMT.so.1").is_file()
}

fn has_browser() -> bool {
    let search_path = var_os("PATH").unwrap_or_default();
    split_paths(&search_path)
        .any(|directory| BROWSERS.iter().any(|name| directory.join(name).is_file()))
}
