//! Serves the web view below `/ui/`.
//!
//! The routes ignore credentials, and return only what other routes return without a login. All
//! work is caused by requests, so a page that is closed costs nothing.
//!
//! The page asks for new data twice a second while it is visible, and the daemon then asks the
//! other members' REST APIs for their flows. Of a member that does not respond, only the state of
//! the `node` flow is shown. Events are ordered by each member's wall clock. The findings about a
//! host are renewed every 10 s.
pub mod document;
mod latest;
mod reports;

use std::io::Write;
use std::sync::LazyLock;
use std::time::{Duration, Instant};

use actix_web::http::header::ACCEPT_ENCODING;
use actix_web::web::Bytes;
use actix_web::{HttpRequest, web};
use flate2::Compression;
use flate2::write::GzEncoder;
use tokio::sync::Mutex;

use self::reports::Collector;
use crate::os::allocator::release_free_memory;
use crate::os::clock;
use crate::rest::handle::Handle;
use crate::rest::reply::Reply;
use crate::rest::snapshot;
use surus_pure::web_view;

/// How long a response of `/ui/data` is reused, so that the work does not grow with the clients.
const REUSE: Duration = Duration::from_millis(100);

/// The page and the value of its policy header. Only a header can forbid framing.
static PAGE: LazyLock<(Body, String)> = LazyLock::new(|| {
    let document = document::assemble(None);
    let policy = format!("{}; frame-ancestors 'none'", document.policy);
    (Body::new(document.html, Compression::default()), policy)
});

/// The state that the requests of all browsers share.
#[derive(Default)]
pub(crate) struct WebView {
    collector: Collector,
    /// The last response of `/ui/data`, and the time at which it was complete.
    data: Mutex<Option<(Body, Instant)>>,
}

/// A response body in both encodings.
#[derive(Clone)]
struct Body {
    plain: Bytes,
    gzip: Option<Bytes>,
}

impl Body {
    fn new(text: String, level: Compression) -> Body {
        let mut encoder = GzEncoder::new(Vec::new(), level);
        let gzip = encoder.write_all(text.as_bytes()).and_then(|()| encoder.finish());
        Body { gzip: gzip.ok().map(Bytes::from), plain: text.into() }
    }

    fn reply(&self, request: &HttpRequest, content_type: &str, policy: &str) -> Reply {
        let accepted = request.headers().get(ACCEPT_ENCODING).and_then(|it| it.to_str().ok());
        let accepts_gzip = accepted.unwrap_or_default().split(',').any(|it| it.trim() == "gzip");
        let gzip = self.gzip.as_ref().filter(|_| accepts_gzip);
        let mut headers = vec![
            ("content-type", content_type),
            ("content-security-policy", policy),
            ("x-content-type-options", "nosniff"),
            ("cache-control", "no-store"),
        ];
        headers.extend(gzip.map(|_| ("content-encoding", "gzip")));
        Reply::with_headers(200, &headers, gzip.unwrap_or(&self.plain).clone())
    }
}

/// Handles `GET /ui` and the paths below it.
pub(super) async fn get(request: &HttpRequest, handle: &Handle) -> Reply {
    let failed = || Reply::error(500, "could not compute the web view; see the daemon's log");
    let Some(view) = request.app_data::<web::Data<WebView>>() else { return failed() };
    // This thread also answers health checks, so the layout and the compression run on another one.
    match request.path() {
        // The location is relative, because a proxy may add a prefix.
        "/ui" => Reply::with_headers(302, &[("location", "ui/")], Bytes::new()),
        "/ui/" => match web::block(|| LazyLock::force(&PAGE)).await {
            Ok((page, policy)) => page.reply(request, "text/html; charset=utf-8", policy),
            Err(_) => failed(),
        },
        "/ui/data" => match view.data(handle).await {
            Some(data) => data.reply(request, "application/json", "default-src 'none'"),
            None => failed(),
        },
        "/ui/node" => Reply::json(200, &web_view::published(&view.collector.own(handle).await)),
        _ => Reply::error(404, "the web view is at /ui/"),
    }
}

impl WebView {
    async fn data(&self, handle: &Handle) -> Option<Body> {
        let mut last = self.data.lock().await;
        if let Some((body, _)) = last.as_ref().filter(|(_, at)| at.elapsed() < REUSE) {
            return Some(body.clone());
        }
        let (reports, handle) = (self.collector.all(handle).await, handle.clone());
        let compute = move || {
            let data = snapshot(&handle, |it| web_view::live(it, &clock::wall(), &reports));
            let body = Body::new(data.to_string(), Compression::fast());
            // The compressed body may be too small to be sent as a large one.
            drop((data, reports));
            release_free_memory();
            body
        };
        let body = web::block(compute).await.ok()?;
        *last = Some((body.clone(), Instant::now()));
        Some(body)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn page_with_charts_is_under_150_kb_compressed() {
        let bytes = PAGE.0.gzip.as_ref().expect("the page is compressed").len();
        assert!(bytes < 150_000, "{bytes} bytes");
    }
}
