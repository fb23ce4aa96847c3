"""A handler that reports what it observes of `wasi:http`. The response is the same in wasmtime."""

# The types exist only while componentize-py builds this file.
# ruff: noqa: ANN001, ANN002, ANN201

from componentize_py_types import Err, Ok
from wit_world.imports import monotonic_clock, network, outgoing_handler, poll, tcp_create_socket
from wit_world.imports import wasi_http_types as types
from wit_world.imports.wasi_http_types import Fields, IncomingBody, OutgoingBody, OutgoingResponse, ResponseOutparam


def attempt(function, *arguments):
    try:
        return function(*arguments)
    except Err as error:
        return f"error {type(error.value).__name__}"


def read_body(request):
    body, data = request.consume(), b""
    with body.stream() as stream:
        stream.blocking_skip(1)
        while isinstance(part := attempt(stream.blocking_read, 1000), bytes):
            data += part
    with IncomingBody.finish(body) as trailers:
        with trailers.subscribe() as ready:
            ready.block()
        return [len(data), data[-9:], attempt(request.consume), trailers.get(), trailers.get()]


def fields(request):
    own = Fields.from_list([("x-one", b"1"), ("x-one", b"2")])
    yield own.get("X-ONE"), own.has("x-two"), attempt(own.set, "x-two", [b"a", b"b"]), own.clone().entries()
    yield attempt(own.delete, "x-one"), own.entries()
    yield [attempt(own.append, *field) for field in [("a b", b""), ("a", b"\r\n"), ("connection", b"close")]]
    with request.headers() as headers:
        yield headers.get("x-test"), headers.has("host"), attempt(headers.append, "a", b"b")


def outgoing():
    request, options = types.OutgoingRequest(Fields()), types.RequestOptions()
    yield attempt(request.set_method, types.Method_Other("a b")), request.method()
    yield request.set_method(types.Method_Other("PURGE")), request.method()
    yield request.set_scheme(types.Scheme_Https()), request.scheme(), request.authority()
    yield request.set_path_with_query("/a?b"), request.path_with_query()
    yield options.set_first_byte_timeout(5), options.first_byte_timeout(), options.connect_timeout()


def timers():
    with monotonic_clock.subscribe_duration(10**12) as late, monotonic_clock.subscribe_duration(10**6) as soon:
        return poll.poll([late, soon]), late.ready(), soon.ready()


def denials():
    """Only the node is asked for these."""
    try:
        outgoing_handler.handle(types.OutgoingRequest(Fields()), types.RequestOptions())
    except Err as error:
        yield type(error.value).__name__
    try:
        tcp_create_socket.create_tcp_socket(network.IpAddressFamily.IPV4)
    except Err as error:
        yield error.value.name


def respond(out, text):
    response = OutgoingResponse(Fields.from_list([("content-length", b"%d" % len(text))]))
    body = response.body()
    ResponseOutparam.set(out, Ok(response))
    with body.write() as stream:
        stream.blocking_write_and_flush(text.encode())
    OutgoingBody.finish(body, None)


class IncomingHandler:
    def handle(self, request, out):
        if request.path_with_query() == "/network":
            return respond(out, " ".join(denials()))
        print("This line is not part of the response.", flush=True)
        seen = [request.method(), request.path_with_query(), request.scheme(), request.authority()]
        seen += [read_body(request), *fields(request), *outgoing(), timers()]
        response = OutgoingResponse(Fields.from_list([("content-type", b"text/plain")]))
        body = response.body()
        with body.write() as stream:
            # These bytes precede the status.
            stream.blocking_write_and_flush("\n".join(map(repr, seen)).encode())
            seen = [attempt(response.set_status_code, 42), response.set_status_code(418), attempt(response.body)]
            ResponseOutparam.set(out, Ok(response))
            stream.blocking_write_zeroes_and_flush(3)
            stream.blocking_write_and_flush(repr(seen).encode())
        OutgoingBody.finish(body, None)
