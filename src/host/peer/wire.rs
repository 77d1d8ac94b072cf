//! Framing for peer connections, including the handshake: a length, one kind byte and a payload.
use std::io;

use futures_util::{SinkExt, StreamExt};
use tokio::io::{ReadHalf, WriteHalf};
use tokio_util::bytes::{Bytes, BytesMut};
use tokio_util::codec::{FramedRead, FramedWrite, LengthDelimitedCodec};

use super::tls::Stream;
use crate::peer::frame::{FRAME_BYTES_MAX, Frame};
use surus_pure::problem::{Problem, problem};

/// Maximum size of a handshake frame. It bounds an unauthenticated peer's memory use (SEC-44).
pub const HANDSHAKE_BYTES_MAX: usize = 4 * 1024;
/// Maximum size of a certificate frame. Only nodes that require a certificate accept one.
pub const CERTIFICATE_BYTES_MAX: usize = 16 * 1024;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Wire {
    /// JSON: the first frame of the handshake, or a later update of the [`Hello`](super::Hello).
    Hello(Vec<u8>),
    Proof(Vec<u8>),
    Welcome,
    /// The reason for closing the connection.
    Refusal(String),
    Payload(Frame),
    /// JSON: a certificate and proof of possession of its key. Sent only if the peer requires it.
    Certificate(Vec<u8>),
    /// The changes since the previous report on this connection. See `report_delta`.
    ReportDelta(Vec<u8>),
}

/// The receiving half. `next` is cancellation safe.
pub struct Reader(FramedRead<ReadHalf<Stream>, LengthDelimitedCodec>);

pub struct Writer(FramedWrite<WriteHalf<Stream>, LengthDelimitedCodec>);

/// Splits a new connection. The reader accepts only small frames until [`Reader::admit_large`].
pub fn split(stream: Stream) -> (Reader, Writer) {
    let (read, write) = tokio::io::split(stream);
    let codec = |max| LengthDelimitedCodec::builder().max_frame_length(max).new_codec();
    let reader = FramedRead::new(read, codec(HANDSHAKE_BYTES_MAX));
    (Reader(reader), Writer(FramedWrite::new(write, codec(FRAME_BYTES_MAX))))
}

impl Reader {
    /// Returns the next frame. A closed connection is also reported as an error.
    pub async fn next(&mut self) -> Result<Wire, Problem> {
        match self.0.next().await {
            Some(Ok(bytes)) => parse(bytes),
            Some(Err(e)) if e.kind() != io::ErrorKind::UnexpectedEof => {
                Err(problem!("connection lost: {e}"))
            }
            _ => Err("the peer closed the connection".into()),
        }
    }

    /// Raises the size limit so that the next frame can be a certificate.
    pub fn admit_certificate(&mut self) {
        self.0.decoder_mut().set_max_frame_length(CERTIFICATE_BYTES_MAX);
    }

    /// Raises the size limit to [`FRAME_BYTES_MAX`]. Call this once the peer is authenticated.
    pub fn admit_large(&mut self) {
        self.0.decoder_mut().set_max_frame_length(FRAME_BYTES_MAX);
    }
}

impl Writer {
    /// Sends a frame immediately.
    pub async fn send(&mut self, wire: &Wire) -> io::Result<()> {
        self.feed(wire).await?;
        self.flush().await
    }

    /// Buffers a frame until [`Writer::flush`] is called.
    pub async fn feed(&mut self, wire: &Wire) -> io::Result<()> {
        self.0.feed(render(wire)).await
    }

    pub async fn flush(&mut self) -> io::Result<()> {
        SinkExt::<Bytes>::flush(&mut self.0).await
    }
}

pub(crate) fn render(wire: &Wire) -> Bytes {
    let (kind, payload) = match wire {
        Wire::Hello(bytes) => (1, &bytes[..]),
        Wire::Proof(bytes) => (2, &bytes[..]),
        Wire::Welcome => (3, &[][..]),
        Wire::Refusal(text) => (4, text.as_bytes()),
        Wire::Payload(Frame::Raft(bytes)) => (5, &bytes[..]),
        Wire::Payload(Frame::Peer(bytes)) => (6, &bytes[..]),
        Wire::Payload(Frame::Challenge(bytes)) => (7, &bytes[..]),
        Wire::Payload(Frame::Echo(bytes)) => (8, &bytes[..]),
        Wire::Certificate(bytes) => (9, &bytes[..]),
        Wire::ReportDelta(bytes) => (10, &bytes[..]),
    };
    [&[kind][..], payload].concat().into()
}

pub(crate) fn parse(bytes: BytesMut) -> Result<Wire, Problem> {
    let Some((kind, payload)) = bytes.split_first() else {
        return Err("the peer sent an empty frame".into());
    };
    match kind {
        1 => Ok(Wire::Hello(payload.to_vec())),
        2 => Ok(Wire::Proof(payload.to_vec())),
        3 => Ok(Wire::Welcome),
        4 => Ok(Wire::Refusal(super::hello::clip_long(&String::from_utf8_lossy(payload)))),
        5 => Ok(Wire::Payload(Frame::Raft(payload.to_vec()))),
        6 => Ok(Wire::Payload(Frame::Peer(payload.to_vec()))),
        7 => Ok(Wire::Payload(Frame::Challenge(payload.to_vec()))),
        8 => Ok(Wire::Payload(Frame::Echo(payload.to_vec()))),
        9 => Ok(Wire::Certificate(payload.to_vec())),
        10 => Ok(Wire::ReportDelta(payload.to_vec())),
        other => Err(problem!("the peer sent a frame of unknown kind {other}")),
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use proptest::prelude::*;
    use tokio::io::AsyncWriteExt;
    use tokio::net::{TcpListener, TcpStream};
    use tokio::time::timeout;

    proptest! {
        #[test]
        fn any_frame_is_rejected_or_round_trips(bytes in proptest::collection::vec(any::<u8>(), 0..100)) {
            let parsed = parse(BytesMut::from(&bytes[..]));
            let same = |wire: &Wire| !matches!(wire, Wire::Refusal(_) | Wire::Welcome);
            if let Some(wire) = parsed.ok().filter(same) {
                prop_assert_eq!(&render(&wire)[..], &bytes[..]);
            }
        }
    }

    /// Memory per frame must be bounded before the sender is authenticated.
    #[tokio::test]
    async fn oversized_frame_is_rejected_by_length_prefix() {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("bind succeeds");
        let at = listener.local_addr().expect("the listener is bound");
        type Admit = fn(&mut Reader);
        let stages: [(Admit, usize); 3] = [
            (|_| {}, HANDSHAKE_BYTES_MAX),
            (Reader::admit_certificate, CERTIFICATE_BYTES_MAX),
            (Reader::admit_large, FRAME_BYTES_MAX),
        ];
        for (admit, max) in stages {
            let mut other = TcpStream::connect(at).await.expect("connect succeeds");
            let (stream, _) = listener.accept().await.expect("dialled");
            let (mut reader, _writer) = split(Stream::Left(stream));
            admit(&mut reader);
            other.write_u32(max as u32 + 1).await.expect("write succeeds");
            let read = timeout(Duration::from_secs(10), reader.next()).await;
            assert!(read.expect("the reader does not wait for the payload").is_err(), "{max}");
        }
    }
}
