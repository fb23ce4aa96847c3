//! An HTTP handler. The path of a request chooses how it answers.

use wasip3::clocks::monotonic_clock::wait_for;
use wasip3::http::types::{ErrorCode, Fields, Request, Response};
use wasip3::{wit_bindgen, wit_future, wit_stream};

const MS: u64 = 1_000_000;

struct Service;
wasip3::http::service::export!(Service);

impl wasip3::exports::http::handler::Guest for Service {
    async fn handle(request: Request) -> Result<Response, ErrorCode> {
        let path = request.get_path_with_query().unwrap();
        let seen = format!("{:?} {:?}", request.get_method(), request.get_headers().get("x-test"));
        let fields = Fields::from_list(&[("x-seen".into(), seen.into())]).unwrap();
        let (input, trailers) = Request::consume_body(request, wit_future::new(|| Ok(())).1);
        let (response, _) = match path.as_str() {
            "/echo" => Response::new(fields, Some(input), trailers),
            "/empty" => Response::new(fields, None, wit_future::new(|| Ok(None)).1),
            "/error" => return Err(ErrorCode::InternalError(Some("no stock".into()))),
            _ => return Ok(answer_later(path, fields, input.collect().await)),
        };
        response.set_status_code(201).unwrap();
        Ok(response)
    }
}

/// Returns the head first, and then writes the input in capitals, in two parts.
fn answer_later(path: String, fields: Fields, input: Vec<u8>) -> Response {
    if let Some(length) = path.strip_prefix("/length/") {
        fields.append("content-length", length.as_bytes()).unwrap();
    }
    let ((mut writer, body), (end, trailers)) = (wit_stream::new(), wit_future::new(|| Ok(None)));
    let (response, transmitted) = Response::new(fields, Some(body), trailers);
    wit_bindgen::spawn_local(async move {
        for part in input.to_ascii_uppercase().chunks(input.len().div_ceil(2)) {
            writer.write_all(part.to_vec()).await;
            wait_for(50 * MS).await;
            match path.as_str() {
                "/trap" => panic!(),
                "/exit" => std::process::exit(0),
                _ => {}
            }
        }
        drop(writer);
        let _ = match path.as_str() {
            "/broken" => end.write(Err(ErrorCode::InternalError(Some("disk on fire".into())))),
            "/trailers" => end.write(Ok(Fields::from_list(&[("a".into(), vec![b'1'])]).ok())),
            _ => end.write(Ok(None)),
        }
        .await;
        eprintln!("transmitted: {:?}", transmitted.await);
        // Nobody waits for this.
        wait_for(3_600_000 * MS).await;
        unreachable!();
    });
    response
}
