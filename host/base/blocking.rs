//! Blocking work, such as disk access, on a thread of its own.

use std::any::Any;

use tokio::task::{JoinError, JoinHandle};
use tracing::Span;

type AnyResult = Box<dyn Any + Send>;

/// Runs `work` on a thread for blocking tasks. Its log lines carry the span of the caller.
pub async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, JoinError> {
    let result = spawn(Box::new(|| Box::new(work()))).await?;
    Ok(*result.downcast().expect("it is the result of `work`"))
}

/// Takes boxes, because tokio's code for a task is compiled again for each type of work and result.
fn spawn(work: Box<dyn FnOnce() -> AnyResult + Send>) -> JoinHandle<AnyResult> {
    let span = Span::current();
    tokio::task::spawn_blocking(move || span.in_scope(work))
}
