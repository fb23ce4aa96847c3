//! The types of `wasi:http`, without a server.

use futures::join;
use wasip3::http::client;
use wasip3::http::types::{ErrorCode, Fields, Method, Request, RequestOptions, Response, Scheme};
use wasip3::{wit_future, wit_stream};

pub async fn all() {
    fields();
    request();
    response().await;
}

fn fields() {
    let fields =
        Fields::from_list(&[("A".into(), b"1".into()), ("a".into(), b"2".into())]).unwrap();
    show!(fields.has("a"), fields.get("A"), fields.append("b", b"3"), fields.append("a b", b""));
    show!(fields.set("c", &[b"4".into()]), fields.set("c", &[b"\n".into()]));
    show!(fields.append("connection", b"close"), fields.clone().copy_all());
    show!(fields.get_and_delete("a"), fields.delete("b"), fields.delete("c"), fields.copy_all());
}

fn request() {
    let options = RequestOptions::new();
    show!(options.set_connect_timeout(Some(1)), options.set_first_byte_timeout(Some(2)));
    show!(options.set_between_bytes_timeout(None), options.clone().get_connect_timeout());
    let trailers = wit_future::new(|| Ok(None)).1;
    let (request, _) = Request::new(Fields::new(), None, trailers, Some(options));
    let options = request.get_options().unwrap();
    show!(options.get_first_byte_timeout(), options.get_between_bytes_timeout());
    show!(options.set_connect_timeout(None), options.clone().set_connect_timeout(None));
    show!(request.get_headers().append("a", b"1"), request.get_method(), request.get_scheme());
    for text in ["a", "a b"] {
        show!(request.set_method(&Method::Other(text.into())), request.get_method());
        show!(request.set_scheme(Some(&Scheme::Other(text.into()))), request.get_scheme());
        show!(request.set_authority(Some(text)), request.get_authority());
        show!(
            request.set_path_with_query(Some(&format!("/{text}"))),
            request.get_path_with_query()
        );
    }
}

/// The guest consumes its own response, as a middleware does.
async fn response() {
    let ((mut writer, body), trailers) = (wit_stream::new(), wit_future::new(|| Ok(None)).1);
    let (response, transmitted) = Response::new(Fields::new(), Some(body), trailers);
    for status in [99, 100, 599, 600] {
        show!(response.set_status_code(status), response.get_status_code());
    }
    let (outcome, reader) = wit_future::new(|| Ok(()));
    let (body, _) = Response::consume_body(response, reader);
    show!(join!(async move { writer.write_all(b"body".into()).await }, body.collect()));
    show!(outcome.write(Err(ErrorCode::InternalError(Some("why".into())))).await.is_ok());
    show!(transmitted.await);

    let (_, transmitted) = Response::new(Fields::new(), None, wit_future::new(|| Ok(None)).1);
    show!(transmitted.await);
}

pub async fn send() {
    let (request, _) = Request::new(Fields::new(), None, wit_future::new(|| Ok(None)).1, None);
    show!(client::send(request).await);
}
