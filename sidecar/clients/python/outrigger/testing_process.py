"""One replica of the test kit in a process of its own, and the parent's handle for it."""

from __future__ import annotations

import copy
import gc
import importlib.machinery
import importlib.util
import io
import multiprocessing
import os
import pickle
import subprocess
import sys
import tempfile
import traceback
from collections.abc import Callable
from functools import partial
from multiprocessing.connection import Connection
from typing import Any

from .machine_thread import MachineThread
from .options import Options
from .protocol import message
from .replica import Replica
from .snapshot import Spool

STEP_SECONDS = 60
_MAIN = "__outrigger_main__"
_is_replica_process = False


class ProcessFailed(Exception):
    """The replica raised an exception, exited or hung."""


class _ImportedFarEnough(BaseException):
    """Stops the import of a script at its own call of `check`."""


class Build:
    """A state machine with the options that its program passes to `outrigger.start`."""

    def __init__(self, new: Callable[[], Any], **start_options: Any) -> None:
        self.new, self.options, self.name = new, Options(**start_options), ""

    def named(self, name: str) -> Build:
        """A copy that failures refer to by this name."""
        build = copy.copy(self)
        build.name = name
        return build


class ReplicaProcess:
    def __init__(self, build: Build, index: int, hash_seed: int) -> None:
        if _is_replica_process:
            raise _ImportedFarEnough
        self.hash_seed, self.index = hash_seed, index
        self._set_build(build)
        self._directory = tempfile.TemporaryDirectory()
        self._spawn()

    def __enter__(self) -> ReplicaProcess:
        return self

    def __exit__(self, *_: object) -> None:
        self._kill()
        self._directory.cleanup()

    def replace(self, build: Build, keeps_files: bool = True) -> None:
        """Replaces the process with one of this build. It has no machine until "create" or "restart"."""
        self._kill()
        if not keeps_files:
            self._directory.cleanup()
            self._directory = tempfile.TemporaryDirectory()
        self._set_build(build)
        self._spawn()
        self.ask("define")

    def send(self, operation: str, *arguments: Any) -> None:
        try:
            self._pipe.send((operation, self._setup if operation == "define" else arguments))
        except OSError:
            raise self._exited() from None

    def receive(self) -> Any:
        try:
            if not self._pipe.poll(STEP_SECONDS):
                raise ProcessFailed(f"{self.name} did not respond within {STEP_SECONDS} s")
            value, error = self._pipe.recv()
        except (EOFError, OSError):
            raise self._exited() from None
        if error:
            raise ProcessFailed(f"{self.name} failed:\n{error}")
        return value

    def ask(self, *request: Any) -> Any:
        self.send(*request)
        return self.receive()

    def _set_build(self, build: Build) -> None:
        try:
            pickled = pickle.dumps(build.new)
        except (pickle.PicklingError, AttributeError, TypeError) as error:
            raise TypeError(f"other processes must import {build.new!r}: define it at module level, and pass arguments with functools.partial") from error
        self.build, self.name = build, f"{build.name} replica {self.index}".lstrip()
        self._setup = (pickled, _module_files(), sys.argv, build.options)

    def _spawn(self) -> None:
        self._pipe, theirs = multiprocessing.Pipe()
        path = os.pathsep.join(os.path.abspath(entry) for entry in sys.path)
        environment = dict(os.environ, PYTHONHASHSEED=str(self.hash_seed), PYTHONPATH=path, DATA_DIR=self._directory.name)
        with theirs:
            program = f"import {__name__} as replica; replica.serve({theirs.fileno()})"
            self._process = subprocess.Popen([sys.executable, "-u", "-c", program], env=environment, pass_fds=[theirs.fileno()], stdin=subprocess.DEVNULL)

    def _kill(self) -> None:
        self._process.kill()
        self._process.wait()
        self._pipe.close()

    def _exited(self) -> ProcessFailed:
        return ProcessFailed(f"{self.name} exited with status {self._process.wait(STEP_SECONDS)}")


def _module_files() -> dict[str, tuple[str, str | None]]:
    """The file and package of each module. The main script, and test modules in pytest's importlib mode, cannot be imported by name."""
    attributes = {name: getattr(module, "__dict__", {}) for name, module in list(sys.modules.items())}
    return {name: (one["__file__"], one.get("__package__")) for name, one in attributes.items() if isinstance(one.get("__file__"), str)}


class _Unpickler(pickle.Unpickler):
    def __init__(self, pickled: bytes, files: dict[str, tuple[str, str | None]]) -> None:
        super().__init__(io.BytesIO(pickled))
        self._files = files

    def find_class(self, module: str, name: str) -> Any:
        if module == "__main__":
            if module not in self._files or not os.path.isfile(self._files[module][0]):
                raise TypeError(f"other processes must import {name}: define it in a file")
            self._import_file(_MAIN, *self._files[module])
            return super().find_class(_MAIN, name)
        try:
            importlib.import_module(module)
        except (ImportError, _ImportedFarEnough):
            if module not in self._files:
                raise
            self._import_file(module, *self._files[module])
        return super().find_class(module, name)

    def _import_file(self, name: str, path: str, package: str | None) -> None:
        if name in sys.modules:
            return
        loader = importlib.machinery.SourceFileLoader(name, path)
        module = sys.modules[name] = importlib.util.module_from_spec(importlib.machinery.ModuleSpec(name, loader, origin=path))
        module.__file__, module.__package__ = path, package
        try:
            loader.exec_module(module)
        except _ImportedFarEnough:
            pass


class _Server:
    """The operations that the parent can request."""

    _thread: MachineThread | None = None

    def perform(self, operation: str, arguments: tuple[Any, ...]) -> Any:
        """With `create_on_caller`, a machine is used on another thread than the one that created it, as in a pod."""
        job = partial(getattr(self, operation), *arguments)
        return self._thread.submit(job).result() if self._thread and operation not in ("create", "restart") else job()

    def define(self, pickled: bytes, files: dict[str, tuple[str, str | None]], arguments: list[str], options: Options) -> None:
        sys.argv = arguments
        self._new_replica = partial(Replica, _Unpickler(pickled, files).load(), options)
        self._thread = MachineThread() if options.create_on_caller else None
        # A streaming load collects garbage, which is slow if that includes all imported modules.
        gc.freeze()

    def create(self, version: int) -> None:
        self._replica = self._new_replica()
        self._replica.version = version
        methods = self._replica.methods
        if methods.missing:
            raise TypeError(f"{methods.name} has no method {' and no '.join(methods.missing)}")
        if self._replica.number:
            raise ValueError(f"{methods.name} does not start empty: keep its files in the directory that DATA_DIR names")

    def apply(self, command: bytes) -> bytes:
        result, _ = self._replica.apply(message("Command").FromString(command))
        self._replica.commit()
        return result.data

    def digest(self) -> bytes | None:
        return self._replica.digest() if self._replica.methods.offers_digest else None

    def save(self) -> bytes:
        snapshot = self._replica.save()
        try:
            return b"".join(snapshot.pieces())
        finally:
            snapshot.data.close()

    def save_data(self) -> bytes:
        data = self._replica.save().data
        try:
            return data.read(0, data.size)
        finally:
            data.close()

    def restart(self, number: int, version: int) -> bool:
        """Restarts a durable machine, or starts a replaced one. Returns whether it continues at this command, and so needs no load."""
        if hasattr(self, "_replica"):
            if not self._replica.is_durable:
                return False
            del self._replica
            gc.collect()
        self._replica = self._new_replica()
        self._replica.version = version
        return self._replica.is_durable and self._replica.number == number

    def reset(self, version: int) -> None:
        """Empties the machine, as a restored member demands."""
        self._replica.reset()
        self._replica.version = version

    def load(self, saved: bytes, number: int, version: int) -> None:
        self._replica.load(Spool(on_disk=False, data=saved), number, 1, version)


def serve(descriptor: int) -> None:
    """The child's main function. It returns when the parent is gone."""
    global _is_replica_process
    _is_replica_process = True
    pipe, server = Connection(descriptor), _Server()
    while True:
        try:
            operation, arguments = pipe.recv()
        except (EOFError, OSError):
            return
        try:
            response: tuple[Any, str] = (server.perform(operation, arguments), "")
        except BaseException:
            response = (None, traceback.format_exc())
        pipe.send(response)
