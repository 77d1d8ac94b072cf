//! Adds a `Host` header to HTTP/1.1 requests that have none.
//!
//! HAProxy sends `option httpchk GET /primary HTTP/1.1` without the header. Patroni answers such a
//! request, but actix-http rejects it and has no setting to allow it. The header is therefore added
//! to the byte stream. A second instance of the library's own decoder finds the request boundaries,
//! so this module and the server cannot disagree on where a body ends.
use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use actix_http::error::ParseError;
use actix_http::h1::Codec;
use actix_web::web::BytesMut;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio_util::codec::Decoder;

const HEADER: &[u8] = b"Host: localhost\r\n";
const READ_BYTES: usize = 8 * 1024;

/// A connection whose incoming requests all have a `Host` header. Writes pass through unchanged.
pub struct DefaultHost<S> {
    stream: S,
    requests: Requests,
}

/// The bytes between the socket and the server.
#[derive(Default)]
struct Requests {
    codec: Codec,
    /// Bytes that the server has not read yet.
    unread: BytesMut,
    /// A copy of the end of `unread` that `codec` has not consumed: an incomplete request head. It
    /// is withheld from the server. The codec fails when it reaches 128 KiB.
    undecoded: BytesMut,
    /// Set after invalid input or the end of the stream: the server gets all bytes as they are.
    passes_through: bool,
}

impl Requests {
    fn push(&mut self, bytes: &[u8]) {
        #[cfg(test)]
        crate::daemon::panics::tests::inject(bytes, "read");
        self.unread.extend_from_slice(bytes);
        if self.passes_through {
            return;
        }
        self.undecoded.extend_from_slice(bytes);
        loop {
            let start = self.available();
            let mut decoded = self.codec.decode(&mut self.undecoded);
            // The codec consumes a complete head before it checks the headers. If the head has
            // another error, the second attempt fails too, and the server responds with 400.
            if matches!(decoded, Err(ParseError::Header)) && self.available() > start {
                self.insert_header(start);
                decoded = self.codec.decode(&mut self.undecoded);
            }
            match decoded {
                Ok(Some(_)) => {}
                Ok(None) => return,
                Err(_) => return self.pass_through(),
            }
        }
    }

    /// Adds the header to the head that the codec has just consumed, and rewinds to its `start`.
    fn insert_header(&mut self, start: usize) {
        let end = self.available();
        let empty_line = if self.unread[..end].ends_with(b"\r\n") { 2 } else { 1 };
        let rest = self.unread.split_off(end - empty_line);
        self.unread.extend_from_slice(HEADER);
        self.unread.extend_from_slice(&rest);
        self.undecoded = BytesMut::from(&self.unread[start..]);
    }

    fn pass_through(&mut self) {
        self.passes_through = true;
        self.undecoded.clear();
    }

    /// Returns the number of bytes that the server may read now.
    fn available(&self) -> usize {
        self.unread.len() - self.undecoded.len()
    }
}

impl<S> DefaultHost<S> {
    /// Wraps a connection. Must be called on an actix runtime, where the codec starts a timer.
    pub fn new(stream: S) -> DefaultHost<S> {
        DefaultHost { stream, requests: Requests::default() }
    }

    pub fn get_ref(&self) -> &S {
        &self.stream
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for DefaultHost<S> {
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let DefaultHost { stream, requests } = self.get_mut();
        while requests.available() == 0 {
            let mut bytes = [0; READ_BYTES];
            let mut read = ReadBuf::new(&mut bytes);
            ready!(Pin::new(&mut *stream).poll_read(context, &mut read))?;
            if read.filled().is_empty() {
                requests.pass_through();
                break;
            }
            requests.push(read.filled());
        }
        let length = requests.available().min(buffer.remaining());
        buffer.put_slice(&requests.unread.split_to(length));
        Poll::Ready(Ok(()))
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for DefaultHost<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(context, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::AsyncReadExt;

    use super::*;

    /// `^` marks the positions where the header is expected.
    #[actix::test]
    async fn header_is_added_to_heads_only_however_input_is_split() {
        let expected = "GET /a HTTP/1.1\r\n^\r\n\
            OPTIONS / HTTP/1.1\nAccept: */*\n^\n\
            GET /b HTTP/1.1\r\nhOsT: db1\r\n\r\n\
            PUT /c HTTP/1.1\r\nContent-Length: 18\r\n^\r\nGET / HTTP/1.1\r\n\r\n\
            PUT /d HTTP/1.1\r\nTransfer-Encoding: chunked\r\n^\r\n\
            12\r\nGET / HTTP/1.1\r\n\r\n\r\n0\r\n\r\n\
            GET /e HTTP/1.0\r\nConnection: keep-alive\r\n\r\n\
            \r\nHEAD /f HTTP/1.1\r\n^\r\n\
            GET /incomplete HT";
        let sent = expected.replace('^', "");
        for split in 0..sent.len() {
            let (first, second) = sent.as_bytes().split_at(split);
            let mut received = String::new();
            let mut stream = DefaultHost::new(first.chain(second));
            stream.read_to_string(&mut received).await.expect("reading from memory");
            assert_eq!(received, expected.replace('^', "Host: localhost\r\n"), "split at {split}");
        }
    }

    #[actix::test]
    async fn endless_head_is_not_buffered_without_limit() {
        let endless = b"GET / HTTP/1.1\r\n".chain(tokio::io::repeat(b'a').take(1 << 20));
        let mut stream = DefaultHost::new(endless);
        assert_eq!(stream.read_u8().await.expect("reading from memory"), b'G');
        assert!(stream.requests.unread.len() < 256 * 1024);
    }
}
