//! Programs for earlier releases of the library. They do not compile if a signature changes.
//!
//! `src/earlier_paths.rs` keeps the paths, and `tests/developer/public_items` checks that none is lost.

mod objects;
mod signatures;
mod values;

#[test]
fn the_earlier_paths_do_not_export_whole_modules() {
    let exports: Vec<&str> =
        include_str!("../../../src/earlier_paths.rs").split("pub use quorate_").skip(1).collect();
    assert!(exports.len() > 50, "the exports are found");
    for (export, _) in exports.iter().map(|rest| rest.split_once(';').unwrap()) {
        assert!(export.contains("::") && !export.contains('*'), "quorate_{export} also exports later items");
    }
}
