//! The UDP socket used by QUIC.
//!
//! Tokio's socket is always registered for writability. The kernel signals it after each datagram, which would wake the
//! transport's thread whenever a [carrier](crate::carry()) sends. This socket registers for writability only while its
//! buffer is full.

use std::io::{self, IoSliceMut};
use std::net::{SocketAddr, UdpSocket};
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, ready};

use quinn::udp::{RecvMeta, Transmit, UdpSocketState};
use quinn::{AsyncUdpSocket, UdpPoller};
use tokio::io::Interest;
use tokio::io::unix::AsyncFd;

#[derive(Debug)]
pub(crate) struct Socket {
    udp: AsyncFd<UdpSocket>,
    offload: UdpSocketState,
    /// Whether the last send found the buffer full.
    is_full: AtomicBool,
}

impl Socket {
    pub(crate) fn new(udp: UdpSocket) -> io::Result<Self> {
        udp.set_nonblocking(true)?;
        Ok(Self {
            offload: UdpSocketState::new((&udp).into())?,
            udp: watch(udp, Interest::READABLE)?,
            is_full: AtomicBool::new(false),
        })
    }
}

impl AsyncUdpSocket for Socket {
    fn create_io_poller(self: Arc<Self>) -> Pin<Box<dyn UdpPoller>> {
        Box::pin(WritePoller {
            socket: self,
            watched: None,
        })
    }

    fn try_send(&self, transmit: &Transmit<'_>) -> io::Result<()> {
        // quinn returns an error only for a full buffer, and treats other errors as packet loss.
        let sent = self.offload.send((&self.udp).into(), transmit);
        self.is_full.store(sent.is_err(), Ordering::Relaxed);
        sent
    }

    fn poll_recv(
        &self,
        context: &mut Context<'_>,
        buffers: &mut [IoSliceMut<'_>],
        meta: &mut [RecvMeta],
    ) -> Poll<io::Result<usize>> {
        loop {
            let mut readable = ready!(self.udp.poll_read_ready(context))?;
            match self.offload.recv((&self.udp).into(), buffers, meta) {
                Ok(count) => return Poll::Ready(Ok(count)),
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => readable.clear_ready(),
                // Ignore other errors: anyone can trigger one through ICMP, and it would stop the endpoint.
                Err(_) => {}
            }
        }
    }

    fn local_addr(&self) -> io::Result<SocketAddr> {
        self.udp.get_ref().local_addr()
    }

    fn max_transmit_segments(&self) -> usize {
        self.offload.max_gso_segments()
    }

    fn max_receive_segments(&self) -> usize {
        self.offload.gro_segments()
    }

    fn may_fragment(&self) -> bool {
        self.offload.may_fragment()
    }
}

#[allow(
    deprecated,
    reason = "it is sound for a type that owns its descriptor, and its successor is unsafe"
)]
fn watch(udp: UdpSocket, interest: Interest) -> io::Result<AsyncFd<UdpSocket>> {
    AsyncFd::with_interest(udp, interest)
}

/// Lets one connection wait until the socket is writable.
#[derive(Debug)]
struct WritePoller {
    socket: Arc<Socket>,
    /// A duplicate descriptor, because the interest of a registered one cannot be changed.
    watched: Option<AsyncFd<UdpSocket>>,
}

impl UdpPoller for WritePoller {
    fn poll_writable(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        if self.watched.is_none() && self.socket.is_full.swap(false, Ordering::Relaxed) {
            let second = self.socket.udp.get_ref().try_clone();
            self.watched = second.and_then(|udp| watch(udp, Interest::WRITABLE)).ok();
            // No descriptor is available, so yield and retry.
            if self.watched.is_none() {
                context.waker().wake_by_ref();
                return Poll::Pending;
            }
        }
        if let Some(watched) = &self.watched {
            ready!(watched.poll_write_ready(context))?.retain_ready();
        }
        self.watched = None;
        Poll::Ready(Ok(()))
    }
}

#[cfg(test)]
mod tests {
    use std::task::Waker;

    use super::*;

    #[tokio::test]
    async fn only_a_full_socket_is_watched_for_room_and_only_until_it_has_some() {
        let socket = Arc::new(Socket::new(UdpSocket::bind("127.0.0.1:0").unwrap()).unwrap());
        let mut poller = WritePoller {
            socket,
            watched: None,
        };
        let mut context = Context::from_waker(Waker::noop());
        assert!(Pin::new(&mut poller).poll_writable(&mut context).is_ready());

        // Loopback takes any amount.
        poller.socket.is_full.store(true, Ordering::Relaxed);
        assert!(
            Pin::new(&mut poller)
                .poll_writable(&mut context)
                .is_pending()
        );
        assert!(poller.watched.is_some());
        std::future::poll_fn(|context| Pin::new(&mut poller).poll_writable(context))
            .await
            .unwrap();
        assert!(poller.watched.is_none());
    }
}
