"""The messages of `outrigger.v1`, and the calls of its service `Consensus`.

The classes are made from `protocol.bin`, the compiled .proto files, so that any newer version of protobuf does.
"""

from functools import cache
from pathlib import Path
from typing import Any

from google.protobuf import descriptor_pb2, descriptor_pool, message_factory

PACKAGE = "outrigger.v1"
_pool = descriptor_pool.DescriptorPool()
_files = descriptor_pb2.FileDescriptorSet.FromString((Path(__file__).parent / "protocol.bin").read_bytes())
for _file in _files.file:
    _pool.Add(_file)


@cache
def message(name: str) -> Any:
    """The class of a message, by its name in the package."""
    return message_factory.GetMessageClass(_pool.FindMessageTypeByName(f"{PACKAGE}.{name}"))


class Consensus:
    """The service's calls over a channel, by their names in the .proto file."""

    Propose: Any
    Apply: Any
    SaveSnapshot: Any
    ReadIndex: Any
    Watch: Any
    ReportFailure: Any

    def __init__(self, channel: Any) -> None:
        kinds = {
            (False, False): channel.unary_unary,
            (False, True): channel.unary_stream,
            (True, False): channel.stream_unary,
            (True, True): channel.stream_stream,
        }
        for method in _pool.FindServiceByName(f"{PACKAGE}.Consensus").methods:
            call = kinds[method.client_streaming, method.server_streaming](
                f"/{PACKAGE}.Consensus/{method.name}",
                request_serializer=message(method.input_type.name).SerializeToString,
                response_deserializer=message(method.output_type.name).FromString,
            )
            setattr(self, method.name, call)
