//! Serves gRPC with tonic, so that the client is tested against an independent implementation.
//!
//! Messages pass through as bytes, and the module `answer` decodes them.

use crate::breaker_fake::raw::Raw;
use crate::lnd_fake::Inner;
use crate::lnd_fake::answer::{self, Outcome};
use crate::lnd_fake::fault::Interface;
use crate::lnd_fake::stream::is_streaming;
use futures::future::BoxFuture;
use futures::stream::{BoxStream, StreamExt as _};
use hyper::body::Incoming;
use hyper::service::Service;
use hyper::{Request, Response};
use std::convert::Infallible;
use std::sync::Arc;
use tokio::sync::Notify;
use tonic::body::Body;
use tonic::metadata::MetadataMap;
use tonic::{Code, Status};

/// The tonic service for one call.
#[derive(Clone)]
struct Call {
    inner: Arc<Inner>,
    method: String,
    close: Arc<Notify>,
}

fn macaroons(metadata: &MetadataMap) -> Vec<&[u8]> {
    metadata.get_all("macaroon").iter().map(|value| value.as_bytes()).collect()
}

impl Call {
    async fn respond(&self, outcome: Outcome) -> Result<Vec<u8>, Status> {
        match outcome {
            Outcome::Answer(Ok(bytes)) => Ok(bytes),
            Outcome::Answer(Err(refusal)) => {
                Err(Status::new(Code::from_i32(refusal.code as i32), refusal.message))
            }
            Outcome::Cut => {
                self.close.notify_one();
                std::future::pending().await
            }
            Outcome::Hang => std::future::pending().await,
            Outcome::Bare500 => Err(Status::new(Code::Unavailable, "")),
            Outcome::Garbage => Ok(vec![0xff; 7]),
        }
    }
}

impl tonic::server::UnaryService<Vec<u8>> for Call {
    type Response = Vec<u8>;
    type Future = BoxFuture<'static, Result<tonic::Response<Vec<u8>>, Status>>;

    fn call(&mut self, request: tonic::Request<Vec<u8>>) -> Self::Future {
        let call = self.clone();
        Box::pin(async move {
            let Self { inner, method, .. } = &call;
            let macaroons = macaroons(request.metadata());
            let request = request.get_ref();
            let outcome = answer::unary(inner, Interface::Grpc, method, &macaroons, request).await;
            call.respond(outcome).await.map(tonic::Response::new)
        })
    }
}

impl tonic::server::ServerStreamingService<Vec<u8>> for Call {
    type Response = Vec<u8>;
    type ResponseStream = BoxStream<'static, Result<Vec<u8>, Status>>;
    type Future = BoxFuture<'static, Result<tonic::Response<Self::ResponseStream>, Status>>;

    fn call(&mut self, request: tonic::Request<Vec<u8>>) -> Self::Future {
        let call = self.clone();
        Box::pin(async move {
            let Self { inner, method, close } = &call;
            let macaroons = macaroons(request.metadata());
            let request = request.get_ref();
            match answer::streaming(inner, Interface::Grpc, method, &macaroons, request, close)
                .await
            {
                Ok(messages) => Ok(tonic::Response::new(messages.map(Ok).boxed())),
                Err(outcome) => {
                    call.respond(outcome).await?;
                    Err(Status::internal("the scripted node answered a stream with a message"))
                }
            }
        })
    }
}

/// Serves one connection.
pub(crate) fn service(
    inner: Arc<Inner>,
    close: Arc<Notify>,
) -> impl Service<
    Request<Incoming>,
    Response = Response<Body>,
    Error = Infallible,
    Future = impl Future<Output = Result<Response<Body>, Infallible>> + Send,
> {
    hyper::service::service_fn(move |request: Request<Incoming>| {
        let method = request.uri().path().to_owned();
        let call = Call { inner: Arc::clone(&inner), method, close: Arc::clone(&close) };
        async move {
            let mut server = tonic::server::Grpc::new(Raw);
            if is_streaming(&call.method) {
                Ok(server.server_streaming(call, request).await)
            } else {
                Ok(server.unary(call, request).await)
            }
        }
    })
}
