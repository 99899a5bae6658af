//! Tests of `shape`. They stand apart because the tests of the crate `node` include that file, too.

#![allow(clippy::unwrap_used)]

use crate::shape::{DEFAULT, Shape};

#[test]
fn default_names_every_dimension_and_has_several_cores() {
    let default = Shape::PLAIN.with(DEFAULT).unwrap();
    assert_eq!(default.to_string(), DEFAULT.trim_end());
    assert!(default.cores > 1, "{default}");
}

#[test]
fn words_change_only_their_own_dimension() {
    let shape = Shape::PLAIN.with(" cores=4  keys=on cores=8\n").unwrap();
    assert_eq!(shape, Shape { cores: 8, has_keys: true, ..Shape::PLAIN });
    assert_eq!(shape.with("").unwrap(), shape);
    let changed = shape.with("nodes=1 history=off drives=2").unwrap();
    assert_eq!(changed.to_string(), "cores=8 keys=on drives=2 history=off nodes=1");
}

#[test]
fn bad_word_is_named() {
    for word in ["cores", "cores=0", "cores=257", "core=2", "keys=yes", "drives=65", "history=", "nodes=2"] {
        let problem = Shape::PLAIN.with(&format!("cores=2 {word}")).unwrap_err();
        assert!(problem.0.starts_with(&format!("bad word {word:?}; use cores=")), "{problem}");
    }
}
