//! The functions that the guest imports, each of which calls the adapter.

use wasm_encoder::{FuncType, Function, Instruction, InstructionSink, MemArg};

use super::{WasiAdapter, address_in};
use crate::error::{AdapterVersion, LinkError, LinkResult};
use crate::scope::{
    CallOptions, ImportedCall, LiftedFunction, LoweredFunction, PipeEndKind, TaskBuiltin,
};
use crate::wasi_names::{WasiVersion, export_names};

/// Resources that the adapter never creates, because there is no network and no terminal. A guest
/// has no valid handle for their functions, so these trap.
const ABSENT_RESOURCES: [&str; 9] = [
    "future-incoming-response",
    "incoming-datagram-stream",
    "incoming-response",
    "outgoing-datagram-stream",
    "resolve-address-stream",
    "tcp-socket",
    "terminal-input",
    "terminal-output",
    "udp-socket",
];

impl WasiAdapter<'_> {
    /// Returns the function for an import of type `ty`.
    pub fn function(&mut self, lowered: &LoweredFunction<'_>, ty: &FuncType) -> LinkResult<u32> {
        match lowered {
            LoweredFunction::Host(call) => self.host_function(*call, ty),
            LoweredFunction::Guest(function, caller) => self.guest_function(function, *caller, ty),
            LoweredFunction::Drop { is_own: true, .. } if self.version >= AdapterVersion::Three => {
                self.export("drop_own_resource")
            }
            LoweredFunction::Drop { resource, .. } => {
                let name = self.resources.get(resource).copied().unwrap_or_default();
                match self.exports.get(&*format!("[resource-drop]{name}")) {
                    Some(drop) => Ok(*drop),
                    None if ABSENT_RESOURCES.contains(&name) => Ok(self.unreachable(ty)),
                    None => self.export("drop_resource"),
                }
            }
            LoweredFunction::New(resource) | LoweredFunction::Representation(resource) => {
                let is_new = matches!(lowered, LoweredFunction::New(_));
                let target = if is_new { "new_resource" } else { "resource_representation" };
                let (target, address) = (self.export(target)?, self.table.resource(resource)?);
                self.callable.extend(resource.destructor.clone()?);
                Ok(self.with_constant(target, address, ty))
            }
            LoweredFunction::Task(builtin) => self.builtin(*builtin, ty),
        }
    }

    fn host_function(&mut self, call: ImportedCall<'_>, ty: &FuncType) -> LinkResult<u32> {
        let ImportedCall { interface, name, options, .. } = call;
        let shown = interface.map_or_else(|| name.to_owned(), |it| format!("{it}#{name}"));
        let find = |name: &str| {
            let (names, version) = export_names(interface?, name)?;
            names.iter().find_map(|name| Some((*self.exports.get(&**name)?, version)))
        };
        // Only a function that can take time has an export for async calls.
        let waiting = options.is_async.then(|| find(&format!("[async-lower]{name}"))).flatten();
        let Some((target, version)) = waiting.or_else(|| find(name)) else {
            return self.missing_function(name, shown, ty);
        };
        let target = match options.is_async && waiting.is_none() {
            true => self.async_function(target, call, ty)?,
            false => Some(target).filter(|target| self.output.type_of(*target) == ty),
        };
        let target = target.ok_or(LinkError::Signature(shown))?;
        Ok(self.with_options(target, options, version, ty))
    }

    fn missing_function(&mut self, name: &str, shown: String, ty: &FuncType) -> LinkResult<u32> {
        let method = name.strip_prefix("[method]").and_then(|name| name.split_once('.'));
        if method.is_some_and(|(resource, _)| ABSENT_RESOURCES.contains(&resource)) {
            return Ok(self.unreachable(ty));
        }
        let (target, name) = (self.export("missing_import")?, self.table.name(&shown)?);
        let name = self.table.add(&name)?.cast_signed();
        self.summary.missing_imports.push(shown);
        Ok(self.output.generate(ty, |code| _ = code.i32_const(name).call(target).unreachable()))
    }

    /// Returns a function that makes an async call of the synchronous `target`; `None` if the guest
    /// expects another signature.
    fn async_function(
        &mut self,
        target: u32,
        call: ImportedCall<'_>,
        ty: &FuncType,
    ) -> LinkResult<Option<u32>> {
        let options = Ok(CallOptions::default());
        let function =
            self.table.function(&LiftedFunction { core: target, ty: call.ty, options })?;
        let ([parameters, results], own) = (function.flat, self.output.type_of(target));
        let expected = if results > 1 { [parameters + 1, 0] } else { function.flat };
        if [own.params().len() as u32, own.results().len() as u32] != expected {
            return Ok(None);
        }
        self.callable.insert(target);
        let import = self.table.import(&function, call.options)?;
        self.with_flat_values("call_async", import, ty).map(Some)
    }

    /// Returns a function that lets the adapter call `function` of another component.
    fn guest_function(
        &mut self,
        function: &LiftedFunction,
        caller: CallOptions,
        ty: &FuncType,
    ) -> LinkResult<u32> {
        // Version 1 has no table.
        self.export("table")?;
        if caller.is_async || function.options.clone()?.is_async {
            return Err(LinkError::AsyncCall.into());
        }
        let described = self.table.function(function)?;
        if described.has_streams {
            return Err(LinkError::SharedStream.into());
        }
        let import = self.table.import(&described, caller)?;
        self.make_callable(function)?;
        self.callable.extend(caller.realloc);
        self.with_flat_values("call_import", import, ty)
    }

    fn builtin(&mut self, builtin: TaskBuiltin, ty: &FuncType) -> LinkResult<u32> {
        let context = self.context.expect("only version 3 validates a built-in");
        match builtin {
            TaskBuiltin::Plain(name) => self.export(name),
            TaskBuiltin::With(name, value) => Ok(self.with_constant(self.export(name)?, value, ty)),
            TaskBuiltin::Copy(kind, item, options) => {
                let is_stream =
                    matches!(kind, PipeEndKind::StreamReader | PipeEndKind::StreamWriter);
                let target = self.export(if is_stream { "copy_items" } else { "copy_value" })?;
                let port = self.table.port(kind, item, options)?;
                self.callable.extend(options.realloc);
                Ok(self.with_constant(target, port, ty))
            }
            TaskBuiltin::Return(result, options) => {
                let address = self.table.task_return(result, options)?;
                self.with_flat_values("task.return", address, ty)
            }
            // A C library keeps its stack pointer there, so a call would be too dear.
            TaskBuiltin::GetContext => Ok(self.inlined(Instruction::GlobalGet(context), ty)),
            TaskBuiltin::SetContext => Ok(self.inlined(Instruction::GlobalSet(context), ty)),
        }
    }

    /// Returns a function that tells the adapter about the caller, and then calls `target`.
    fn with_options(
        &mut self,
        target: u32,
        options: CallOptions,
        version: WasiVersion,
        ty: &FuncType,
    ) -> u32 {
        self.reallocs.extend(options.realloc);
        let selected = [
            options.realloc.map(|realloc| (realloc, self.current_realloc)),
            options.memory.zip(self.current_memory),
        ];
        let is_0_3 = self.exports.get("is_0_3").map(|global| address_in(&self.output, *global));
        if selected == [None, None] && is_0_3.is_none() {
            return target;
        }
        self.output.generate(ty, |code| {
            for (value, global) in selected.into_iter().flatten() {
                code.i32_const(value.cast_signed()).global_set(global);
            }
            if let Some(address) = is_0_3 {
                code.i32_const(0).i32_const((version == WasiVersion::V0_3).into());
                code.i32_store8(MemArg { offset: address.into(), align: 0, memory_index: 0 });
            }
            push_parameters(code, ty);
            code.call(target);
        })
    }

    /// Returns a function that calls `target` with its parameters, and with `value`.
    fn with_constant(&mut self, target: u32, value: u32, ty: &FuncType) -> u32 {
        self.output.generate(ty, |code| {
            push_parameters(code, ty);
            code.i32_const(value.cast_signed()).call(target);
        })
    }

    /// Returns a function that calls an export with `address`. Parameters and result are passed in
    /// the adapter's memory.
    fn with_flat_values(&mut self, export: &str, address: u32, ty: &FuncType) -> LinkResult<u32> {
        let (target, flat) = (self.export(export)?, self.flat_values()?);
        Ok(self.output.generate(ty, |code| {
            for (index, parameter) in (0..).zip(ty.params()) {
                flat.store(code, index, *parameter, |code| _ = code.local_get(index));
            }
            code.i32_const(address.cast_signed()).call(target);
            ty.results().iter().for_each(|result| flat.load(code, 0, *result));
        }))
    }

    fn inlined(&mut self, instruction: Instruction<'static>, ty: &FuncType) -> u32 {
        let (function, mut body) = (self.output.declare(ty), Function::new([]));
        push_parameters(&mut body.instructions(), ty);
        body.instruction(&instruction).instructions().end();
        self.output.define(function, body);
        self.output.inlined.insert(function, instruction);
        function
    }

    fn unreachable(&mut self, ty: &FuncType) -> u32 {
        self.output.generate(ty, |code| _ = code.unreachable())
    }
}

pub fn push_parameters(code: &mut InstructionSink<'_>, ty: &FuncType) {
    (0..ty.params().len() as u32).for_each(|index| _ = code.local_get(index));
}
