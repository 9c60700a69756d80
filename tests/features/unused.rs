//! The manifest explains why this program is empty.

fn main() {}
