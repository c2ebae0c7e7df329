//! Rules for the documentation: its references resolve.

use super::{assert_none, files, root, sources};
use std::path::Path;

/// The lines of a page that are outside code blocks.
fn prose(page: &str) -> impl Iterator<Item = &str> {
    let mut in_code = false;
    page.lines().filter(move |line| {
        let is_fence = line.trim_start().starts_with("```");
        in_code ^= is_fence;
        !in_code && !is_fence
    })
}

/// The targets of a page's links and images, without those on other sites.
fn relative_links(page: &str) -> impl Iterator<Item = &str> {
    prose(page)
        .flat_map(|line| line.split("](").skip(1))
        .filter_map(|rest| rest.split(')').next())
        .filter(|target| !target.contains(':'))
}

/// The anchors that GitHub derives from a page's headings.
fn anchors(page: &str) -> impl Iterator<Item = String> {
    prose(page).filter(|line| line.starts_with('#')).map(|heading| {
        let title = heading.trim_start_matches('#').trim().to_lowercase().replace(' ', "-");
        title.chars().filter(|c| c.is_alphanumeric() || matches!(c, '-' | '_')).collect()
    })
}

fn resolves(page: &Path, link: &str) -> bool {
    let (path, anchor) = link.split_once('#').unwrap_or((link, ""));
    let target = if path.is_empty() { page.to_owned() } else { page.with_file_name(path) };
    if anchor.is_empty() {
        return target.exists();
    }
    std::fs::read_to_string(target).is_ok_and(|text| anchors(&text).any(|found| found == anchor))
}

/// The pages that a text names, by their path below `docs` or as a package installs them.
fn named_pages(text: &str) -> impl Iterator<Item = &str> {
    text.split(|c: char| !c.is_ascii_alphanumeric() && !"/._-".contains(c))
        .map(|word| word.trim_end_matches('.').trim_start_matches("../"))
        .filter(|word| Path::new(word).extension().is_some_and(|extension| extension == "md"))
        .filter_map(|word| {
            word.strip_prefix("docs/").or(word.strip_prefix("/usr/share/doc/debal/"))
        })
}

#[test]
fn links_and_anchors_resolve() {
    let mut checked = 0;
    let mut broken = Vec::new();
    for (name, page) in files("md") {
        for link in relative_links(&page) {
            checked += 1;
            if !resolves(&root().join(&name), link) {
                broken.push(format!("{name}: {link}"));
            }
        }
    }
    assert!(checked > 100, "only {checked} links were found");
    assert_none("broken links", &broken);
}

#[test]
fn a_missing_page_or_heading_is_a_broken_link() {
    let readme = root().join("README.md");
    assert!(resolves(&readme, "SECURITY.md#reporting-a-vulnerability"));
    assert!(!resolves(&readme, "SECURITY.md#reporting"));
    assert!(!resolves(&readme, "#reporting-a-vulnerability"));
    assert!(!resolves(&readme, "MISSING.md"));
}

#[test]
fn pages_named_in_source_exist() {
    let mut checked = 0;
    let mut missing = Vec::new();
    for path in sources(&root()) {
        // Images and other binary files name no page.
        let Ok(text) = std::fs::read_to_string(&path) else { continue };
        for page in named_pages(&text) {
            checked += 1;
            if !root().join("docs").join(page).exists() {
                missing.push(format!("{}: {page}", path.display()));
            }
        }
    }
    assert!(checked > 20, "only {checked} mentions of pages were found");
    assert_none("these pages do not exist", &missing);
}
