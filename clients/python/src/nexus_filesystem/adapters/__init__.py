"""Adapters for other libraries. Each public module needs the extra of the same name."""
