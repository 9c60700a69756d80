"""Passes on the node's warnings where a method, such as that of a path, cannot return them."""

import warnings

from .models import Changed


def warn_of(*changes: Changed) -> None:
    """Issues the warnings of these changes, such as that more people can now read a file."""
    for changed in changes:
        for warning in changed.warnings:
            warnings.warn(warning, stacklevel=3)
