//! A handler for WASI 0.2 that counts the vowels in the body of a request.

mod answer;

use std::io::Read as _;

use wasip2::exports::http::incoming_handler::Guest;
use wasip2::http::types::{
    Fields, IncomingRequest, OutgoingBody, OutgoingResponse, ResponseOutparam,
};

struct VowelCounter;

wasip2::http::proxy::export!(VowelCounter);

impl Guest for VowelCounter {
    fn handle(request: IncomingRequest, out: ResponseOutparam) {
        let (received, mut text) = (request.consume().unwrap(), Vec::new());
        received.stream().unwrap().read_to_end(&mut text).unwrap();

        let (length, answer) = answer::answer(&text);
        let response = OutgoingResponse::new(Fields::from_list(&[length]).unwrap());
        let body = response.body().unwrap();
        ResponseOutparam::set(out, Ok(response));
        body.write().unwrap().blocking_write_and_flush(&answer).unwrap();
        OutgoingBody::finish(body, None).unwrap();
    }
}
