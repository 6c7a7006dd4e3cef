//! Tests that `docs/reference/configuration.md` matches the key table from which it is generated.

use std::path::Path;

/// `UPDATE_DOCS=1 cargo test -p zooid-config --test it manual::` writes the page.
#[test]
fn the_page_of_the_manual_is_fresh() {
    let page = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs/reference/configuration.md");
    let made = zooid_config::render_markdown();
    if std::env::var_os("UPDATE_DOCS").is_some() {
        std::fs::create_dir_all(page.parent().unwrap()).unwrap();
        std::fs::write(&page, made).unwrap();
        return;
    }
    let written = std::fs::read_to_string(&page).unwrap_or_default();
    assert!(
        written == made,
        "docs/reference/configuration.md is not what the table of keys says; run \
         UPDATE_DOCS=1 cargo test -p zooid-config --test it manual::"
    );
}
