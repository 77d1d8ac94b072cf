//! Reads the body of a change request. It must be a JSON object of limited size and nesting depth;
//! otherwise nothing is changed.
use std::time::Duration;

use actix_web::http::header::{CONTENT_LENGTH, IF_MATCH, TRANSFER_ENCODING};
use actix_web::web::Payload;
use actix_web::{HttpMessage, HttpRequest};
use serde_json::{Map, Value};

use super::auth::audit::RequestedChange;
use super::reply::Reply;
use surus_pure::api::admin::fields::check_keys;
use surus_pure::cluster::state::nesting::{self, NESTING_MAX};
use surus_pure::input::decode_json;

pub const BODY_BYTES_MAX: usize = 1 << 20;

/// Timeout for receiving a body (SEC-41).
const BODY_TIMEOUT: Duration = Duration::from_secs(10);

/// A request body that has not been read yet.
pub struct Body<'a> {
    /// The request, for its headers.
    pub request: &'a HttpRequest,
    /// The unread body.
    pub payload: Payload,
}

impl Body<'_> {
    /// Reads a required body: a JSON object with at least one key.
    pub async fn required(self) -> Result<Map<String, Value>, Reply> {
        if !self.is_chunked() && self.length()?.is_none() {
            return Err(Reply::error(411, "Length Required: send a Content-Length"));
        }
        let object = self.optional().await?;
        if object.is_empty() {
            return Err(Reply::error(400, "Bad Request: the body is an empty object"));
        }
        Ok(object)
    }

    /// Reads an optional body. A missing body is treated as `{}`.
    pub async fn optional(self) -> Result<Map<String, Value>, Reply> {
        match self.value().await? {
            Value::Object(object) => Ok(object),
            _ => Err(Reply::error(400, "Bad Request: the body is not a JSON object")),
        }
    }

    /// Runs the handler of a request that takes no body. A body could be meant to limit the change,
    /// so it is refused unless it is empty: `{}`, `null` or `""`, as some clients send it.
    pub async fn none(self, handler: impl Future<Output = Reply>) -> Reply {
        let checked = self.value().await.and_then(|value| match value {
            Value::Object(object) => Ok(check_keys(&object, &[])?),
            value if value.is_null() || value == "" => Ok(()),
            _ => Err(Reply::error(400, "Bad Request: this request takes no body")),
        });
        match checked {
            Ok(()) => handler.await,
            Err(reply) => reply,
        }
    }

    /// Returns the version in `If-Match`, or `None` (any version) if the header is `*` or absent.
    pub fn if_match(&self) -> Result<Option<u64>, Reply> {
        let Some(header) = self.request.headers().get(IF_MATCH) else {
            return Ok(None);
        };
        let text = header.to_str().unwrap_or_default().trim().trim_matches('"');
        match text.parse() {
            Ok(version) => Ok(Some(version)),
            Err(_) if text == "*" => Ok(None),
            Err(_) => {
                Err(Reply::error(400, "Bad Request: If-Match must be the ETag of GET /config"))
            }
        }
    }

    /// Returns true for a body of unknown length (`Transfer-Encoding: chunked`). The size limit is
    /// then enforced while reading.
    fn is_chunked(&self) -> bool {
        self.request.headers().contains_key(TRANSFER_ENCODING)
    }

    fn length(&self) -> Result<Option<usize>, Reply> {
        let Some(header) = self.request.headers().get(CONTENT_LENGTH) else {
            return Ok(None);
        };
        let length = header.to_str().ok().and_then(|text| text.trim().parse().ok());
        match length {
            None => Err(Reply::error(400, "Bad Request: Content-Length is not a number")),
            Some(length) if length > BODY_BYTES_MAX => Err(too_large()),
            Some(length) => Ok(Some(length)),
        }
    }

    /// Reads the body as JSON. A missing body is treated as `{}`.
    async fn value(self) -> Result<Value, Reply> {
        if !self.is_chunked() && self.length()?.unwrap_or(0) == 0 {
            return Ok(Map::new().into());
        }
        let Body { request, payload } = self;
        let received = payload.to_bytes_limited(BODY_BYTES_MAX);
        let Ok(received) = tokio::time::timeout(BODY_TIMEOUT, received).await else {
            let text =
                format!("Request Timeout: the body was not received within {BODY_TIMEOUT:?}");
            return Err(Reply::error(408, &text));
        };
        let bytes = match received {
            Ok(Ok(bytes)) => bytes,
            Ok(Err(_)) => return Err(Reply::error(400, "Bad Request: the body is incomplete")),
            Err(_) => return Err(too_large()),
        };
        if bytes.is_empty() {
            return Ok(Map::new().into()); // proxies may send a missing body as chunked and empty
        }
        let text = decode_json(&bytes).map_err(not_json)?;
        let depth = nesting::depth(text.as_bytes());
        if depth > NESTING_MAX {
            return Err(too_deep(depth));
        }
        let value = serde_json::from_str(&text).map_err(not_json)?;
        if let Value::Object(object) = &value {
            request.extensions_mut().insert(RequestedChange(object.clone()));
        }
        Ok(value)
    }
}

fn not_json(error: impl std::fmt::Display) -> Reply {
    Reply::error(400, format!("Bad Request: the body is not JSON: {error}"))
}

fn too_deep(depth: usize) -> Reply {
    let text = format!(
        "Bad Request: the body has {depth} levels of nested objects and arrays, but the limit is \
         {NESTING_MAX}; flatten or remove the nested value; nothing was changed"
    );
    Reply::error(400, &text)
}

fn too_large() -> Reply {
    let text = format!("Content Too Large: the body must not exceed {BODY_BYTES_MAX} bytes");
    Reply::error(413, &text)
}
