//! A handler for WASI 0.3 that counts the vowels in the body of a request.

mod answer;

use wasip3::exports::http::handler::Guest;
use wasip3::http::types::{ErrorCode, Fields, Request, Response};
use wasip3::{wit_bindgen, wit_future, wit_stream};

struct VowelCounter;

wasip3::http::service::export!(VowelCounter);

impl Guest for VowelCounter {
    async fn handle(request: Request) -> Result<Response, ErrorCode> {
        let (received, _) = Request::consume_body(request, wit_future::new(|| Ok(())).1);
        let (length, answer) = answer::answer(&received.collect().await);

        let (mut writer, body) = wit_stream::new();
        wit_bindgen::spawn_local(async move { drop(writer.write_all(answer).await) });
        let fields = Fields::from_list(&[length]).unwrap();
        Ok(Response::new(fields, Some(body), wit_future::new(|| Ok(None)).1).0)
    }
}
