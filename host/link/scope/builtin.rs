//! `TaskBuiltin`: the built-ins of async functions, and which export of the adapter each one calls.

use wasmparser::component_types::{ComponentDefinedType, ComponentValType};
use wasmparser::{CanonicalFunction, ExternalKind};

use super::{CallOptions, ComponentScope};
use crate::error::{LinkError, LinkResult};

/// The adapter's `EndKind`.
#[derive(Clone, Copy)]
pub enum PipeEndKind {
    StreamReader = 2,
    StreamWriter,
    FutureReader,
    FutureWriter,
}

#[derive(Clone, Copy)]
pub enum TaskBuiltin {
    /// An export with the built-in's own signature.
    Plain(&'static str),
    /// An export that takes this constant as its last parameter.
    With(&'static str, u32),
    /// A read or a write, with the type of its items.
    Copy(PipeEndKind, Option<ComponentValType>, CallOptions),
    Return(Option<ComponentValType>, CallOptions),
    GetContext,
    SetContext,
}

impl TaskBuiltin {
    pub fn of(function: CanonicalFunction, scope: &ComponentScope<'_>) -> LinkResult<Self> {
        use CanonicalFunction as Canon;
        use ComponentDefinedType as Wit;
        use PipeEndKind::{FutureReader, FutureWriter, StreamReader, StreamWriter};
        let defined = |index| scope.types.component_defined_type_at(index);
        let copy = |kind, ty, options: &[_]| {
            let (Wit::Stream { ty, .. } | Wit::Future { ty, .. }) = scope.types[defined(ty)] else {
                unreachable!("the validator has checked the kind")
            };
            scope.options(options).map(|options| Self::Copy(kind, ty, options))
        };
        let with_memory = |name, index| {
            scope.linked(ExternalKind::Memory, index).map(|memory| Self::With(name, memory))
        };
        let cancel = |kind: PipeEndKind| Self::With("cancel_copy", kind as u32);
        let drop = |kind: PipeEndKind| Self::With("drop_end", kind as u32);
        Ok(match function {
            Canon::ContextGet { .. } => Self::GetContext,
            Canon::ContextSet { .. } => Self::SetContext,
            Canon::TaskReturn { result, options } => {
                let result = result.map(|ty| match ty {
                    wasmparser::ComponentValType::Primitive(it) => ComponentValType::Primitive(it),
                    wasmparser::ComponentValType::Type(it) => ComponentValType::Type(defined(it)),
                });
                Self::Return(result, scope.options(&options)?)
            }
            Canon::TaskCancel => Self::Plain("task.cancel"),
            Canon::BackpressureInc | Canon::BackpressureDec => Self::Plain("backpressure"),
            Canon::ThreadYield { cancellable: false } => Self::Plain("thread.yield"),
            Canon::SubtaskCancel { .. } => Self::Plain("subtask.cancel"),
            Canon::SubtaskDrop => Self::Plain("subtask.drop"),
            Canon::WaitableSetNew => Self::Plain("waitable-set.new"),
            Canon::WaitableSetDrop => Self::Plain("waitable-set.drop"),
            Canon::WaitableJoin => Self::Plain("waitable.join"),
            Canon::WaitableSetWait { cancellable: false, memory } => {
                with_memory("waitable-set.wait", memory)?
            }
            Canon::WaitableSetPoll { cancellable: false, memory } => {
                with_memory("waitable-set.poll", memory)?
            }
            Canon::StreamNew { .. } => Self::Plain("stream.new"),
            Canon::StreamRead { ty, options } => copy(StreamReader, ty, &options)?,
            Canon::StreamWrite { ty, options } => copy(StreamWriter, ty, &options)?,
            Canon::StreamCancelRead { .. } => cancel(StreamReader),
            Canon::StreamCancelWrite { .. } => cancel(StreamWriter),
            Canon::StreamDropReadable { .. } => drop(StreamReader),
            Canon::StreamDropWritable { .. } => drop(StreamWriter),
            Canon::FutureNew { .. } => Self::Plain("future.new"),
            Canon::FutureRead { ty, options } => copy(FutureReader, ty, &options)?,
            Canon::FutureWrite { ty, options } => copy(FutureWriter, ty, &options)?,
            Canon::FutureCancelRead { .. } => cancel(FutureReader),
            Canon::FutureCancelWrite { .. } => cancel(FutureWriter),
            Canon::FutureDropReadable { .. } => drop(FutureReader),
            Canon::FutureDropWritable { .. } => drop(FutureWriter),
            Canon::ThreadYield { .. }
            | Canon::WaitableSetWait { .. }
            | Canon::WaitableSetPoll { .. } => {
                return Err(LinkError::Gated("the option `cancellable`").into());
            }
            _ => return Err(LinkError::Gated("threads").into()),
        })
    }
}
