"""The client of Nexus, a filesystem for AI agents that keeps the history of every change."""

from . import errors, models
from ._async.client import AsyncNexus
from ._async.paths import AsyncNexusPath
from ._async.watching import AsyncWatch
from ._attempt import Attempt
from ._codec import Point
from ._generated.client import Nexus
from ._generated.paths import NexusPath
from ._generated.watching import Watch
from ._local import LocalNode
from ._pure_path import PathArg
from .errors import NexusError

__version__ = "0.2.0"

__all__ = [
    "AsyncNexus",
    "AsyncNexusPath",
    "AsyncWatch",
    "Attempt",
    "LocalNode",
    "Nexus",
    "NexusError",
    "NexusPath",
    "PathArg",
    "Point",
    "Watch",
    "errors",
    "models",
]
