//! A REST response: status code, body and the configured headers.
use actix_web::http::StatusCode;
use actix_web::http::header::{
    CONTENT_TYPE, ETAG, HeaderName, HeaderValue, SERVER, WARNING, WWW_AUTHENTICATE,
};
use actix_web::web::Bytes;
use actix_web::{HttpResponse, HttpResponseBuilder};
use serde_json::Value;

use super::{large_body, warning_headers};
use surus_pure::api::format::python_json::dumps;
use surus_pure::api::{Answer, PATRONI_VERSION};
use surus_pure::config::RestApi;

/// A response before the configured headers are added.
#[derive(Debug)]
pub struct Reply {
    pub code: u16,
    content: Content,
    /// The ETag: the version that was read, for use in a later `If-Match`.
    etag: Option<String>,
    /// `Warning` headers for the parts of the request that have no effect.
    warnings: Vec<String>,
}

#[derive(Debug)]
enum Content {
    /// Only a status line, for probes, HEAD and OPTIONS.
    Bare,
    Json(String),
    /// The plain-text result of an action, which Patroni labels as `text/html`.
    Text(String),
    Metrics(String),
    /// The error page for a refused request.
    Error(String),
    /// A 401 response with an authentication challenge.
    Challenge(String),
    /// A body with its own headers, which take precedence over the configured ones.
    Custom(Vec<(&'static str, String)>, Bytes),
}

impl Reply {
    fn new(code: u16, content: Content) -> Reply {
        Reply { code, content, etag: None, warnings: Vec::new() }
    }

    /// Returns the message of a text response, or an empty string for a data response.
    pub fn message(&self) -> &str {
        match &self.content {
            Content::Text(text) | Content::Error(text) | Content::Challenge(text) => text,
            Content::Bare | Content::Json(_) | Content::Metrics(_) | Content::Custom(..) => "",
        }
    }

    /// Adds the version as an ETag, for use in a later `If-Match`.
    pub fn with_version(self, version: u64) -> Reply {
        Reply { etag: Some(format!("\"{version}\"")), ..self }
    }

    /// Adds `Warning` headers for the first of these messages.
    pub fn with_warnings(self, warnings: Vec<String>) -> Reply {
        Reply { warnings, ..self }
    }

    pub fn bare(code: u16) -> Reply {
        Reply::new(code, Content::Bare)
    }

    pub fn json(code: u16, value: &Value) -> Reply {
        Reply::new(code, Content::Json(dumps(value)))
    }

    pub fn text(code: u16, text: impl Into<String>) -> Reply {
        Reply::new(code, Content::Text(text.into()))
    }

    pub fn metrics(text: String) -> Reply {
        Reply::new(200, Content::Metrics(text))
    }

    /// Returns a response with these headers, which must include the type of a nonempty body.
    pub(super) fn with_headers(code: u16, headers: &[(&'static str, &str)], body: Bytes) -> Reply {
        let headers = headers.iter().map(|(name, value)| (*name, (*value).to_owned())).collect();
        Reply::new(code, Content::Custom(headers, body))
    }

    pub fn challenge(text: &str) -> Reply {
        Reply::new(401, Content::Challenge(text.to_owned()))
    }

    /// Returns an error page that explains what was wrong with the request.
    pub fn error(code: u16, text: impl ToString) -> Reply {
        Reply::new(code, Content::Error(text.to_string()))
    }
}

impl From<Answer> for Reply {
    fn from(answer: Answer) -> Reply {
        Reply::text(answer.code, answer.text)
    }
}

pub fn render(reply: Reply, restapi: &RestApi) -> HttpResponse {
    let code = StatusCode::from_u16(reply.code).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
    let mut response = HttpResponse::build(code);
    if let Ok(server) = HeaderValue::from_str(&server_header(&restapi.server_tokens)) {
        response.insert_header((SERVER, server));
    }
    let (content_type, body) = match reply.content {
        Content::Bare => return response.finish(),
        Content::Error(text) => {
            response.insert_header((CONTENT_TYPE, "text/html;charset=utf-8"));
            return response.body(page(reply.code, &text));
        }
        Content::Custom(headers, body) => {
            extra_headers(&mut response, restapi);
            for header in headers {
                response.insert_header(header);
            }
            return large_body::finish(response, body);
        }
        Content::Json(body) => ("application/json", body),
        Content::Text(body) => ("text/html", body),
        Content::Metrics(body) => ("text/plain", body),
        Content::Challenge(body) => {
            response.insert_header((WWW_AUTHENTICATE, "Basic realm=\"Patroni\""));
            ("text/html", body)
        }
    };
    response.insert_header((CONTENT_TYPE, content_type));
    if let Some(etag) = reply.etag {
        response.insert_header((ETAG, etag));
    }
    for value in warning_headers::values(&reply.warnings) {
        response.append_header((WARNING, value));
    }
    extra_headers(&mut response, restapi);
    large_body::finish(response, body.into())
}

fn server_header(tokens: &str) -> String {
    match tokens {
        "productonly" => "Patroni".to_owned(),
        "minimal" => format!("Patroni/{PATRONI_VERSION}"),
        _ => format!("Patroni/{PATRONI_VERSION} Surus/{}", env!("CARGO_PKG_VERSION")),
    }
}

/// Adds the configured extra headers. Skips invalid ones, which validation warns about.
fn extra_headers(response: &mut HttpResponseBuilder, restapi: &RestApi) {
    for (name, value) in &restapi.http_extra_headers {
        let text = value.as_str().map_or_else(|| value.to_string(), str::to_owned);
        let name = HeaderName::try_from(name.as_str());
        if let (Ok(name), Ok(value)) = (name, HeaderValue::from_str(&text)) {
            response.insert_header((name, value));
        }
    }
}

fn page(code: u16, text: &str) -> String {
    let text = text.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;");
    format!(
        "<!DOCTYPE html>\n<html><head><title>Error {code}</title></head>\n\
         <body><h1>Error {code}</h1><p>{text}</p></body></html>\n"
    )
}
