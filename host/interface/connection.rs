//! Connections: timeouts for request heads and idle connections, and the owner of a connection.

use std::convert::Infallible;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU8, Ordering};
use std::task::{Context, Poll};
use std::time::Duration;

use axum::Router;
use axum::body::Body;
use axum::extract::ConnectInfo;
use axum::response::Response;
use hyper::Request;
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::{Service as _, service_fn};
use hyper_util::rt::{TokioIo, TokioTimer};
use hyper_util::server::graceful::Watcher;
use hyper_util::service::TowerToHyperService;
use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::time::{Sleep, sleep};

use super::local_users::ConnectionUser;
use super::observed::{ObservedStream, StreamObserver, mapped};
use super::problem::HttpProblem;
use super::socket_user::TcpEnds;
use crate::base::shares::{Pool, Share, ShareRefused};
use crate::base::tenant::Tenant;

/// Longest head of a request.
const HEAD_BYTES_MAX: usize = 16 << 10;

/// Timeouts of a connection.
#[derive(Clone, Copy)]
pub struct ConnectionTimes {
    /// Limit for the head of a request, from its first byte on. While the connection has no owner,
    /// the time counts from the start of the connection or from its last response.
    pub head: Duration,
    /// Limit between a response and the next request. Proxies reuse a connection for 60 s. If the
    /// node closed it at the moment of a new request, the client would get an error.
    pub idle: Duration,
}

impl ConnectionTimes {
    pub const NETWORK: Self = Self { head: Duration::from_secs(10), idle: Duration::from_secs(75) };
}

/// Serves the requests on `stream`, until it ends or is idle for too long. The local socket has no
/// `ends`.
pub async fn serve<T>(
    stream: T,
    ends: Option<TcpEnds>,
    times: ConnectionTimes,
    routes: Router,
    watcher: Watcher,
) where
    T: AsyncRead + AsyncWrite + Unpin + Send + 'static,
{
    let phase = Arc::new(ConnectionPhase::default());
    let timed = ObservedStream {
        stream,
        watch: HeadDeadline { phase: phase.clone(), head: times.head, end: None },
    };
    let (routes, owner) = (TowerToHyperService::new(routes), ConnectionOwner::default());
    let user = ends.map(|ends| ConnectionUser { ends, id: Arc::default() });
    let service = service_fn(move |mut request: Request<Incoming>| {
        phase.set(ConnectionPhase::BUSY);
        request.extensions_mut().insert(owner.clone());
        if let Some(user) = &user {
            request.extensions_mut().insert(ConnectInfo(user.ends.client));
            request.extensions_mut().insert(user.clone());
        }
        let end = IdleOnDrop { phase: phase.clone(), owner: owner.clone() };
        let response = routes.call(request);
        async move {
            let response: Response = response.await?;
            Ok::<_, Infallible>(response.map(|body| drop_with(body, end)))
        }
    });
    let mut http = http1::Builder::new();
    http.timer(TokioTimer::new()).header_read_timeout(times.idle).max_buf_size(HEAD_BYTES_MAX);
    // An error on a connection concerns only its client.
    let _ = watcher.watch(http.serve_connection(TokioIo::new(timed), service)).await;
}

/// Returns `body`, with which `end` is dropped.
fn drop_with(body: Body, end: IdleOnDrop) -> Body {
    mapped(body, move |bytes| {
        let _ = &end;
        bytes
    })
}

/// Owner of a connection: the tenant of the last request, and its share of the connections. A
/// connection has no owner until a request identifies its tenant.
#[derive(Clone, Default)]
pub struct ConnectionOwner(Arc<Mutex<Option<OwnedConnection>>>);

struct OwnedConnection {
    tenant: Tenant,
    _share: Share<Tenant>,
}

impl ConnectionOwner {
    /// Counts the connection as one of `tenant`. The requests on a proxy's connection may belong to
    /// several tenants.
    pub fn set(&self, tenant: &Tenant, connections: &Pool<Tenant>) -> Result<(), ShareRefused> {
        let mut owner = self.0.lock();
        if owner.as_ref().is_none_or(|owned| owned.tenant != *tenant) {
            // Releases the former share first, so that it is free for this one.
            *owner = None;
            let share = connections.reserve(tenant, 1)?;
            *owner = Some(OwnedConnection { tenant: tenant.clone(), _share: share });
        }
        Ok(())
    }

    fn is_known(&self) -> bool {
        self.0.lock().is_some()
    }
}

/// Returns the refusal for a token that has its maximum number of connections.
pub fn too_many_connections() -> HttpProblem {
    let detail = "this token has the maximum number of connections; close some of them";
    HttpProblem::new(429, "busy", detail).after(Some(HttpProblem::BUSY_RETRY))
}

#[derive(Default)]
struct ConnectionPhase(AtomicU8);

impl ConnectionPhase {
    /// A head is expected or being read.
    const HEAD: u8 = 0;
    /// A request is being processed.
    const BUSY: u8 = 1;
    /// No byte has arrived since the last response.
    const IDLE: u8 = 2;

    fn set(&self, phase: u8) {
        self.0.store(phase, Ordering::Relaxed);
    }

    fn is(&self, phase: u8) -> bool {
        self.0.load(Ordering::Relaxed) == phase
    }
}

/// Deadline for request heads.
struct HeadDeadline {
    phase: Arc<ConnectionPhase>,
    head: Duration,
    end: Option<Pin<Box<Sleep>>>,
}

impl<S> StreamObserver<S> for HeadDeadline {
    fn read(
        &mut self,
        _: &mut S,
        bytes: usize,
        read: Poll<io::Result<()>>,
        context: &mut Context<'_>,
    ) -> Poll<io::Result<()>> {
        if bytes > 0 && self.phase.is(ConnectionPhase::IDLE) {
            self.phase.set(ConnectionPhase::HEAD);
        }
        if self.phase.is(ConnectionPhase::HEAD) {
            self.end.get_or_insert_with(|| Box::pin(sleep(self.head)));
        } else {
            self.end = None;
        }
        let is_over = |end: &mut Pin<Box<Sleep>>| end.as_mut().poll(context).is_ready();
        if read.is_pending() && self.end.as_mut().is_some_and(is_over) {
            return Poll::Ready(Err(io::Error::new(
                io::ErrorKind::TimedOut,
                "the head of the request arrives too slowly",
            )));
        }
        read
    }
}

/// Ends the processing of a request. Afterwards the connection is idle if it has an owner.
struct IdleOnDrop {
    phase: Arc<ConnectionPhase>,
    owner: ConnectionOwner,
}

impl Drop for IdleOnDrop {
    fn drop(&mut self) {
        self.phase.set(if self.owner.is_known() {
            ConnectionPhase::IDLE
        } else {
            ConnectionPhase::HEAD
        });
    }
}

#[cfg(test)]
mod tests {
    use axum::Extension;
    use axum::routing::{get, post};
    use hyper_util::server::graceful::GracefulShutdown;
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, DuplexStream, duplex};

    use super::*;

    const NEVER: Duration = Duration::from_secs(3_600);
    const REQUEST: &[u8] = b"GET / HTTP/1.1\r\nhost: here\r\n\r\n";

    const SHORT: Duration = Duration::from_millis(100);

    /// Longer than each short timeout in these tests.
    const LONG: Duration = Duration::from_millis(300);

    /// Serves one connection, of which `client` is the other side.
    fn with_connection<F: Future<Output = ()>>(
        times: ConnectionTimes,
        client: impl FnOnce(DuplexStream) -> F,
    ) {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        runtime.block_on(async {
            let (ours, theirs) = duplex(1 << 20);
            let slow = async || sleep(LONG).await;
            let pool = Pool::new(1);
            let identified = async move |owner: Extension<ConnectionOwner>| {
                owner.set(&Tenant::OWNER, &pool).map(|()| "response").unwrap()
            };
            let routes = Router::new()
                .route("/", get(identified))
                .route("/open", get("open"))
                .route("/slow", post(slow));
            let graceful = GracefulShutdown::new();
            let server = tokio::spawn(serve(theirs, None, times, routes, graceful.watcher()));
            client(ours).await;
            server.await.unwrap();
        });
    }

    /// Returns the response, or an empty text if the connection is closed.
    async fn response(stream: &mut DuplexStream) -> String {
        let mut response = vec![0; 4096];
        let length = stream.read(&mut response).await.unwrap();
        String::from_utf8(response[..length].to_vec()).unwrap()
    }

    #[test]
    fn a_connection_with_an_endless_head_is_closed() {
        let times = ConnectionTimes { head: SHORT, idle: NEVER };
        with_connection(times, async |mut stream| {
            stream.write_all(&REQUEST[..20]).await.unwrap();
            assert_eq!(response(&mut stream).await, "");
        });
        with_connection(times, async |mut stream| {
            for _ in 0..3 {
                stream.write_all(REQUEST).await.unwrap();
                assert!(response(&mut stream).await.starts_with("HTTP/1.1 200 "));
                sleep(LONG).await;
            }
            stream.write_all(&REQUEST[..20]).await.unwrap();
            assert_eq!(response(&mut stream).await, "");
        });
    }

    #[test]
    fn an_idle_connection_is_closed_and_a_busy_one_is_not() {
        let times = ConnectionTimes { head: NEVER, idle: SHORT };
        with_connection(times, async |mut stream| {
            stream.write_all(REQUEST).await.unwrap();
            assert!(response(&mut stream).await.starts_with("HTTP/1.1 200 "));
            assert_eq!(response(&mut stream).await, "");
        });
        let times = ConnectionTimes { head: SHORT, idle: SHORT };
        with_connection(times, async |mut stream| {
            stream
                .write_all(b"POST /slow HTTP/1.1\r\nhost: here\r\ncontent-length: 0\r\n\r\n")
                .await
                .unwrap();
            assert!(response(&mut stream).await.starts_with("HTTP/1.1 200 "));
        });
    }

    #[test]
    fn a_request_ends_with_the_body_of_its_response() {
        let phase = Arc::new(ConnectionPhase::default());
        phase.set(ConnectionPhase::BUSY);
        let end = IdleOnDrop { phase: phase.clone(), owner: ConnectionOwner::default() };
        let body = drop_with(Body::from("response"), end);
        assert!(phase.is(ConnectionPhase::BUSY));
        drop(body);
        assert!(phase.is(ConnectionPhase::HEAD));
    }

    #[test]
    fn a_connection_without_an_owner_is_closed_early() {
        let times = ConnectionTimes { head: SHORT, idle: NEVER };
        with_connection(times, async |mut stream| {
            stream.write_all(b"GET /open HTTP/1.1\r\nhost: here\r\n\r\n").await.unwrap();
            assert!(response(&mut stream).await.starts_with("HTTP/1.1 200 "));
            assert_eq!(response(&mut stream).await, "");
        });
    }

    #[test]
    fn a_connection_counts_for_the_tenant_of_its_last_request() {
        let pool: Pool<Tenant> = Pool::new(10);
        let [alice, bob]: [Tenant; 2] = ["alice", "bob"].map(|name| name.parse().unwrap());
        let owners: Vec<ConnectionOwner> = (0..9).map(|_| ConnectionOwner::default()).collect();
        for owner in owners.iter().chain(&owners) {
            owner.set(&alice, &pool).unwrap();
        }
        assert_eq!(ConnectionOwner::default().set(&alice, &pool), Err(ShareRefused));
        let proxy = ConnectionOwner::default();
        proxy.set(&bob, &pool).unwrap();
        assert_eq!((pool.held_by(&alice), pool.held_by(&bob)), (9, 1));
        assert_eq!(proxy.set(&alice, &pool), Err(ShareRefused));
        assert_eq!(pool.held_by(&bob), 0);
        drop(owners);
        assert_eq!(pool.reserved(), 0);
    }
}
