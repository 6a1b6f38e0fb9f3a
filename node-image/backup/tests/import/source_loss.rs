//! The copy survives whatever happens to its source.

use holdfast_testkit::content::{self, assert_same};
use holdfast_testkit::writes::load_library;
use holdfast_wire::backup_agent::Cutover;

use crate::harness::{Import, Source};

#[test]
fn a_cutover_opens_an_equal_copy() {
    let source = Source::ours(&[]);
    source.fill("k", 1000);
    load_library(&mut source.connect(), "first");
    let mut import = Import::start(2, source.job());
    import.until_following();
    assert_eq!((import.keys(), import.copies()), (1000, 1));
    import.cut_over(Cutover::default()).unwrap();
    assert_same("import", &import.content(&[]), &content::of(&source, &[]));
}
