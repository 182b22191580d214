//! Bounds the work that read-only clients cause on one listener. Administrators bypass all of it.
//!
//! A request waits for a turn in its route's lane before its body is read, and keeps the turn until
//! its work has ended, even if the client disconnects.

use crate::{
    failure::FailureResponse,
    handler::run_detached,
    limits::{MAX_REQUEST_BYTES, READ_DEADLINE, reader_time},
    pace::Pace,
};
use axum::{
    body::{Body, Bytes, to_bytes},
    extract::Request,
    http::{Method, StatusCode},
    response::{IntoResponse, Response},
};
use http_body_util::BodyExt;
use lvs_base::clock::process_cpu_us;
use lvs_config::Share;
use std::{
    sync::{Arc, Mutex, PoisonError},
    time::Duration,
};
use tokio::{
    sync::{OwnedSemaphorePermit, Semaphore},
    time::{Instant, timeout},
};

/// Concurrent requests for the routes that monitoring polls.
const BRIEF_TURNS: usize = 8;
/// The longest wait for a turn in the other lanes.
const LONG_WAIT: Duration = Duration::from_secs(15);
/// The total size of the responses that clients have not fetched yet. A larger one goes alone.
const UNSENT_BYTES: usize = 32 << 20;
/// Responses up to this size are not counted, so that stalled clients cannot block monitoring.
const SMALL_BYTES: usize = 256 << 10;

/// The limits that the read-only clients of one listener share.
pub(crate) struct Readers {
    brief: Arc<ReaderLane>,
    /// The routes that parse, rebuild or compare configurations.
    configuration: Arc<ReaderLane>,
    /// The routes that occupy other nodes, or the kernel. A new route belongs here by default.
    queries: Arc<ReaderLane>,
    unsent: Arc<Semaphore>,
}

impl Default for Readers {
    fn default() -> Self {
        Self {
            brief: ReaderLane::new(BRIEF_TURNS, READ_DEADLINE),
            configuration: ReaderLane::new(1, LONG_WAIT),
            queries: ReaderLane::new(1, LONG_WAIT),
            unsent: Arc::new(Semaphore::new(UNSENT_BYTES)),
        }
    }
}

impl Readers {
    /// Runs `handle` in its turn. `share` scales the limits for a body.
    pub(crate) async fn serve<F: Future<Output = Response> + Send + 'static>(
        &self,
        request: Request,
        share: Share,
        handle: impl FnOnce(Request) -> F + Send + 'static,
    ) -> Result<Response, FailureResponse> {
        let (head, body) = request.into_parts();
        let mut body = if head.method == Method::GET { Body::empty() } else { body };
        let max_bytes = share.scale(MAX_REQUEST_BYTES);
        let time = reader_time(share);
        let Some(turn) = self.lane(head.uri.path()).turn().await else {
            // A client that cannot finish its request would not see the response.
            let _ = timeout(time, read_body(&mut body, 0, max_bytes)).await;
            return Err(busy());
        };
        let unsent = self.unsent.clone();
        run_detached(async move {
            let _turn = turn;
            let read = timeout(time, read_body(&mut body, max_bytes, MAX_REQUEST_BYTES)).await;
            let body = read.map_err(|_| {
                FailureResponse::new(
                    StatusCode::REQUEST_TIMEOUT,
                    "timed out reading the request body",
                )
            })??;
            counted(handle(Request::from_parts(head, body.into())).await, unsent).await
        })
        .await?
    }

    fn lane(&self, path: &str) -> &Arc<ReaderLane> {
        match path.trim_start_matches("/v1/") {
            "status" | "version" | "upgrade" | "rollout" | "events" | "maintenance" => &self.brief,
            "plan" | "export" | "history" | "diff" | "openapi.json" => &self.configuration,
            _ => &self.queries,
        }
    }
}

fn busy() -> FailureResponse {
    let message = "too many read-only requests are in progress: try again, or use an \
         administrator's access";
    FailureResponse::new(StatusCode::SERVICE_UNAVAILABLE, message)
}

/// Returns a body of at most `max_kept` bytes. A longer one is discarded, up to `max_read` bytes.
async fn read_body(
    body: &mut Body,
    max_kept: usize,
    max_read: usize,
) -> Result<Vec<u8>, FailureResponse> {
    let mut kept = Vec::new();
    let mut read = 0;
    while read <= max_read
        && let Some(frame) = body.frame().await
    {
        let frame = frame.map_err(|error| {
            FailureResponse::new(
                StatusCode::BAD_REQUEST,
                format!("cannot read the request body: {error}"),
            )
        })?;
        let data = frame.into_data().unwrap_or_default();
        read += data.len();
        if read <= max_kept {
            kept.extend_from_slice(&data);
        }
    }
    if read <= max_kept {
        return Ok(kept);
    }
    let message = format!(
        "the request is longer than {max_kept} bytes, the limit for read-only clients: run `plan` \
         as an administrator, or with --offline"
    );
    Err(FailureResponse::new(StatusCode::PAYLOAD_TOO_LARGE, message))
}

/// Counts a response against `unsent` until it has been written or dropped.
async fn counted(response: Response, unsent: Arc<Semaphore>) -> Result<Response, FailureResponse> {
    struct Counted {
        bytes: Bytes,
        _permit: OwnedSemaphorePermit,
    }
    impl AsRef<[u8]> for Counted {
        fn as_ref(&self) -> &[u8] {
            &self.bytes
        }
    }
    let (head, body) = response.into_parts();
    let bytes = to_bytes(body, usize::MAX).await.map_err(|error| {
        FailureResponse::new(StatusCode::INTERNAL_SERVER_ERROR, error.to_string())
    })?;
    if bytes.len() <= SMALL_BYTES {
        return Ok((head, Body::from(bytes)).into_response());
    }
    let room = unsent.acquire_many_owned(bytes.len().min(UNSENT_BYTES) as u32);
    let Ok(Ok(permit)) = timeout(READ_DEADLINE, room).await else { return Err(busy()) };
    let bytes = Bytes::from_owner(Counted { bytes, _permit: permit });
    Ok((head, Body::from(bytes)).into_response())
}

/// Routes that share a number of turns and a third of a core.
struct ReaderLane {
    turns: Arc<Semaphore>,
    max_wait: Duration,
    pace: Pace,
    /// The process's CPU time up to which the lane has been charged, since turns may overlap.
    charged: Mutex<Duration>,
}

impl ReaderLane {
    fn new(turns: usize, max_wait: Duration) -> Arc<Self> {
        let turns = Arc::new(Semaphore::new(turns));
        Arc::new(Self { turns, max_wait, pace: Pace::default(), charged: Mutex::default() })
    }

    /// Waits for a turn, in order of arrival. Cancel-safe.
    async fn turn(self: &Arc<Self>) -> Option<Turn> {
        let waiting = async {
            let permit = self.turns.clone().acquire_owned().await.ok()?;
            self.pace.wait().await;
            Some(Turn {
                lane: self.clone(),
                started: Instant::now(),
                cpu_time: cpu_time(),
                _permit: permit,
            })
        };
        timeout(self.max_wait, waiting).await.ok()?
    }
}

/// One request's turn, which is charged on drop.
struct Turn {
    lane: Arc<ReaderLane>,
    started: Instant,
    cpu_time: Duration,
    _permit: OwnedSemaphorePermit,
}

impl Drop for Turn {
    /// Charges the time of the whole process, since handlers use other tasks and threads.
    fn drop(&mut self) {
        let now = cpu_time();
        let elapsed = self.started.elapsed();
        let mut charged = self.lane.charged.lock().unwrap_or_else(PoisonError::into_inner);
        let since = std::mem::replace(&mut *charged, now).max(self.cpu_time);
        self.lane.pace.charge(now.saturating_sub(since).min(elapsed), elapsed);
    }
}

fn cpu_time() -> Duration {
    Duration::from_micros(process_cpu_us())
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::future::{pending, ready};

    fn get(route: &str) -> Request {
        Request::get(format!("/v1/{route}")).body(Body::empty()).unwrap()
    }

    async fn respond(readers: &Readers, request: Request, bytes: usize) -> Response {
        let handle = move |_| ready(vec![0_u8; bytes].into_response());
        readers.serve(request, Share::LEAST, handle).await.into_response()
    }

    #[tokio::test(start_paused = true)]
    async fn abandoned_request_keeps_its_turn_in_its_lane_only() {
        let readers = Readers::default();
        let abandoned = readers.serve(get("verify"), Share::LEAST, |_| pending());
        assert!(timeout(Duration::from_secs(1), abandoned).await.is_err());
        for (route, code) in
            [("verify", 503), ("ipvs/state", 503), ("export", 200), ("status", 200)]
        {
            assert_eq!(respond(&readers, get(route), 0).await.status(), code, "{route}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn unfetched_responses_are_bounded() {
        let readers = Readers::default();
        let unfetched = respond(&readers, get("export"), UNSENT_BYTES + 1).await;
        assert_eq!(unfetched.status(), 200);
        assert_eq!(respond(&readers, get("export"), SMALL_BYTES + 1).await.status(), 503);
        assert_eq!(respond(&readers, get("status"), SMALL_BYTES).await.status(), 200);
        drop(unfetched);
        assert_eq!(respond(&readers, get("export"), SMALL_BYTES + 1).await.status(), 200);
    }

    #[tokio::test(start_paused = true)]
    async fn long_body_is_refused() {
        let readers = Readers::default();
        let limit = Share::LEAST.scale(MAX_REQUEST_BYTES);
        for (bytes, code) in [(limit, 200), (limit + 1, 413)] {
            let request = Request::post("/v1/plan").body(vec![0_u8; bytes].into()).unwrap();
            assert_eq!(respond(&readers, request, 0).await.status(), code);
        }
    }
}
