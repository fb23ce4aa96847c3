//! Streams and futures whose ends are both in the guest.

use std::pin::pin;

use futures::{join, poll};
use wasip3::{wit_future, wit_stream};

pub async fn all() {
    partial().await;
    empty().await;
    cancelled().await;
    dropped().await;
    futures().await;
}

async fn partial() {
    let (mut writer, mut reader) = wit_stream::new::<u8>();
    let read_twice = async {
        [reader.read(Vec::with_capacity(2)).await, reader.read(Vec::with_capacity(1)).await]
    };
    let ((status, rest), read) = join!(writer.write(b"hello".to_vec()), read_twice);
    show!(status, rest.remaining(), read);

    let write_twice = async { [writer.write(vec![1]).await.0, writer.write(vec![2, 3]).await.0] };
    show!(join!(reader.read(Vec::with_capacity(9)), write_twice));
}

async fn empty() {
    for (room, bytes) in [(0, 0), (0, 2), (2, 0)] {
        for is_reader_first in [false, true] {
            let (mut writer, mut reader) = wit_stream::new::<u8>();
            let mut read = pin!(reader.read(Vec::with_capacity(room)));
            let mut write = pin!(async { writer.write(vec![7; bytes]).await.0 });
            show!((room, bytes, is_reader_first));
            if is_reader_first {
                show!(poll!(&mut read), poll!(&mut write));
            } else {
                show!(poll!(&mut write), poll!(&mut read));
            }
        }
    }
}

async fn cancelled() {
    let (mut writer, mut reader) = wit_stream::new::<u8>();
    {
        let mut read = pin!(reader.read(Vec::with_capacity(4)));
        show!(poll!(&mut read), read.cancel());
    }
    {
        let mut write = pin!(writer.write(vec![1, 2, 3]));
        show!(poll!(&mut write).is_ready(), reader.read(Vec::with_capacity(1)).await);
        let (status, rest) = write.cancel();
        show!(status, rest.into_vec());
    }
    let mut read = pin!(reader.read(Vec::with_capacity(4)));
    show!(poll!(&mut read), writer.write(vec![4]).await.0, read.cancel());
}

async fn dropped() {
    let (mut writer, reader) = wit_stream::new::<u8>();
    show!(join!(writer.write_all(vec![1, 2]), async { drop(reader) }).0);

    let (writer, reader) = wit_stream::new::<u8>();
    show!(join!(reader.collect(), async { drop(writer) }).0);

    let (mut writer, mut reader) = wit_stream::new::<u8>();
    let read_one = async move { reader.next().await };
    show!(join!(writer.write_all(vec![1, 2, 3]), read_one));

    let (mut writer, reader) = wit_stream::new::<u8>();
    show!(join!(reader.collect(), async move { writer.write_all(vec![9; 5]).await }));
}

async fn futures() {
    type Outcome = Result<(), wasip3::cli::types::ErrorCode>;
    let (writer, reader) = wit_future::new::<Outcome>(|| Ok(()));
    drop(reader);
    show!(writer.write(Ok(())).await.is_err());

    let (writer, reader) = wit_future::new::<Outcome>(|| Ok(()));
    let mut read = pin!(reader.into_future());
    show!(poll!(&mut read), read.cancel().is_err());
    let mut write = pin!(writer.write(Ok(())));
    show!(poll!(&mut write).is_ready());
}
