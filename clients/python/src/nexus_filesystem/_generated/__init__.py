# Generated from _async/__init__.py by `cargo xtask docs`. Do not edit.
