//! Sends a large response body, and returns the memory that was needed for it to the kernel.
//!
//! Such a body is built from many small values, whose pages the allocator would keep.
use std::convert::Infallible;
use std::pin::Pin;
use std::task::{Context, Poll};

use actix_web::body::{BodySize, MessageBody};
use actix_web::web::Bytes;
use actix_web::{HttpResponse, HttpResponseBuilder};

use crate::os::allocator::release_free_memory;

/// A longer body is sent in parts of this size, because the connection would keep a buffer of the
/// whole body's size.
const PART_BYTES: usize = 32 << 10;

/// Completes a response with a body of any size.
pub(super) fn finish(mut response: HttpResponseBuilder, body: Bytes) -> HttpResponse {
    if body.len() > PART_BYTES {
        response.body(LargeBody { unsent: body })
    } else {
        response.body(body)
    }
}

struct LargeBody {
    unsent: Bytes,
}

impl LargeBody {
    fn release(&mut self) {
        self.unsent = Bytes::new();
        release_free_memory();
    }
}

impl MessageBody for LargeBody {
    type Error = Infallible;

    fn size(&self) -> BodySize {
        BodySize::Sized(self.unsent.len() as u64)
    }

    fn poll_next(
        mut self: Pin<&mut Self>,
        _: &mut Context<'_>,
    ) -> Poll<Option<Result<Bytes, Infallible>>> {
        let part = match self.unsent.len() {
            0 => return Poll::Ready(None),
            1..=PART_BYTES => {
                // A slice would keep the whole body allocated.
                let last = Bytes::copy_from_slice(&self.unsent);
                self.release();
                last
            }
            _ => self.unsent.split_to(PART_BYTES),
        };
        Poll::Ready(Some(Ok(part)))
    }
}

impl Drop for LargeBody {
    /// Releases the memory if the client has disconnected before the last part.
    fn drop(&mut self) {
        if !self.unsent.is_empty() {
            self.release();
        }
    }
}
