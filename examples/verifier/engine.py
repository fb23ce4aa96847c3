"""Runs a metered module in wasmtime: docs/design/metering.md, *Interface of a metered module*."""

import threading
from typing import Any, Callable

import wasmtime
from blake3 import blake3
from wasmtime import FuncType, TrapCode, ValType

from abi import ABI, STACK_BYTES, WITHHELD_INPUT, Ended, Job, Run
from changes import ChangesRun
from process import ProcessRun
from wasi import WASI, Exit, WasiRun

TABLE_ELEMENTS = 10_000
# The guest's frames take at most four times the stack that the meter counts.
NATIVE_STACK_BYTES = 4 * STACK_BYTES

TRAPS = {
    TrapCode.UNREACHABLE: "trap_unreachable",
    TrapCode.MEMORY_OUT_OF_BOUNDS: "trap_memory_out_of_bounds",
    TrapCode.TABLE_OUT_OF_BOUNDS: "trap_table_out_of_bounds",
    TrapCode.INDIRECT_CALL_TO_NULL: "trap_indirect_call_to_null",
    TrapCode.BAD_SIGNATURE: "trap_indirect_call_signature",
    TrapCode.INTEGER_OVERFLOW: "trap_integer_overflow",
    TrapCode.INTEGER_DIVISION_BY_ZERO: "trap_integer_divide_by_zero",
    TrapCode.BAD_CONVERSION_TO_INTEGER: "trap_invalid_conversion_to_integer",
}


# Traps that the guest names in a global before `unreachable`.
ATOMIC_TRAPS = {1: "trap_unaligned_atomic", 2: "trap_unshared_wait"}


class Unverifiable(Exception):
    """The job cannot run here."""


FUNCTIONS = {"compute": ABI, "wasi_snapshot_preview1": WASI}


def refuse_withheld(run: Run) -> None:
    if run.has_used_input and run.job.input_name == WITHHELD_INPUT:
        raise Ended("input_range")


def host_function(run: Run, name: str, params: list[Callable]) -> Callable:
    masks = [2**32 - 1 if kind is ValType.i32 else 2**64 - 1 for kind in params]

    def call(*values: int) -> Any:
        run.state = values[-1]
        if name in WASI:
            run.begin_world()
        try:
            result = getattr(run, name)(*(value & mask for value, mask in zip(values, masks)))
        except Ended:
            refuse_withheld(run)
            raise
        refuse_withheld(run)
        return run.state if result is None else (result, run.state)

    return call


def number(run: Run, name: str) -> int:
    """Returns the value of an exported global; 0 if the module has no such global."""
    exports = run.instance.exports(run.store)
    return exports[name].value(run.store) if name in exports else 0


def call(run: Run, function: Any) -> int:
    """Calls a function of the guest that has no parameters, and returns its code."""
    result = function(run.store, run.state)
    code, run.state = result if isinstance(result, list) else (0, result)
    if number(run, "compute_exception"):
        raise Ended("uncaught_exception")
    return code


def call_guest(run: Run, module: wasmtime.Module) -> int:
    """Calls the functions of the guest in their order, and returns its code."""
    linker = wasmtime.Linker(run.store.engine)
    for abi, functions in FUNCTIONS.items():
        for name, (params, results) in functions.items():
            # The state comes last, as a parameter and as a result.
            types = [[kind() for kind in [*kinds, ValType.i64]] for kinds in (params, results)]
            linker.define_func(abi, name, FuncType(*types), host_function(run, name, params))
    run.instance = linker.instantiate(run.store, module)
    exports = run.instance.exports(run.store)
    run.memory = exports["memory"]
    for name in ["compute_start", "_initialize", "_start"]:
        if name in exports:
            call(run, exports[name])
    return 0 if "_start" in exports else call(run, exports["run"])


def outcome_of(run: Run, module: wasmtime.Module) -> tuple[str, int | None]:
    exports = {export.name: export.type for export in module.exports}
    if exports["memory"].limits.min * 65_536 > run.job.memory_max:
        return "memory_limit", None
    prefix = "compute_start_gas_"
    try:
        run.charge(sum(int(name[len(prefix) :]) for name in exports if name.startswith(prefix)))
        try:
            code = call_guest(run, module)
        except Exit as exit:
            code = exit.args[0]
        run.finish(code)
    except Ended as ended:
        return str(ended), None
    except wasmtime.Trap as trap:
        if trap.trap_code not in TRAPS:
            raise Unverifiable(f"the engine failed: {trap.message}") from None
        return ATOMIC_TRAPS.get(number(run, "compute_atomic_trap"), TRAPS[trap.trap_code]), None
    run.granted -= run.gas
    return ("done", None) if code == 0 else ("failed", code)


def execute(metered: bytes, job: Job) -> dict[str, Any]:
    """Runs a job, and returns the fields of the claim that are its result."""
    config = wasmtime.Config()
    # wasmtime refuses an engine whose stack for asynchronous calls is smaller, used or not.
    wasmtime._ffi.wasmtime_config_async_stack_size_set(config.ptr(), NATIVE_STACK_BYTES)
    config.max_wasm_stack = NATIVE_STACK_BYTES
    if job.output_from == "tree":
        raise Unverifiable("the output is a tree of files, which this program does not pack")
    if job.has_world_5 and not (job.is_process and job.output_from == "changes"):
        raise Unverifiable("this program has world 5 only as `node exec` uses it")
    run = (ProcessRun if job.has_world_5 else ChangesRun if job.output_from == "changes" else WasiRun)(job)
    run.store = wasmtime.Store(wasmtime.Engine(config))
    run.store.set_limits(memory_size=job.memory_max, table_elements=TABLE_ELEMENTS)
    module = wasmtime.Module(run.store.engine, metered)
    for needed in module.imports:
        if needed.name not in FUNCTIONS.get(needed.module, {}):
            raise Unverifiable(f"the guest needs `{needed.name}`, which this program does not have")
    results: list[Any] = []

    def work() -> None:
        try:
            results.append(outcome_of(run, module))
        except Exception as error:
            results.append(error)

    # Only a new thread can have a stack of this size.
    threading.stack_size(NATIVE_STACK_BYTES + (16 << 20))
    thread = threading.Thread(target=work, daemon=True)
    thread.start()
    thread.join()
    if isinstance(results[0], Exception):
        raise results[0]
    code, failure = results[0]
    output = run.final_output()
    digest = blake3(output).hexdigest()
    committed = run.committed.hex() if run.committed else digest
    return {
        "outcome": {"code": code} if failure is None else {"code": code, "failure": failure},
        "proof": committed if code == "done" else None,
        "output": {"blake3": digest, "bytes": len(output)},
        "gas": run.granted,
    }
