//! A text that differs from its golden file fails the test.

use std::{fs, panic};

use kraftd_test_support::golden::assert_golden;

#[test]
fn first_changed_line_is_named() {
    let file = tempfile::NamedTempFile::new().unwrap();
    fs::write(&file, "a\nb\n").unwrap();
    assert_golden(&file, "a\nb\n");

    for (actual, line, change) in [
        ("a\nc\n", ":2 ", "- b\n+ c"),
        ("a\n", ":2 ", "- b\n+ (the end)"),
        ("a\nb\nc\n", ":3 ", "- (the end)\n+ c"),
    ] {
        let path = file.path();
        let failure = panic::catch_unwind(|| assert_golden(path, actual)).unwrap_err();
        let message = failure.downcast::<String>().unwrap();
        assert!(
            message.contains(line) && message.ends_with(change),
            "{message}"
        );
    }
}
