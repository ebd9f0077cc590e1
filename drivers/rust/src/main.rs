//! The driver of async-nats: cargo build && refjs conform client --driver target/debug/driver

use async_nats::jetstream::consumer::{pull, push, DeliverPolicy, PullConsumer, PushConsumer};
use async_nats::jetstream::{self, kv, message::PublishMessage, object_store};
use async_nats::{Client, ConnectOptions, Error, Event};
use futures::{Stream, StreamExt, TryStreamExt};
use serde_json::{json, Value};
use std::{fmt::Display, time::Duration};
use tokio::io::{AsyncBufReadExt, AsyncReadExt, BufReader};
use tokio::{task::JoinHandle, time::sleep};

const SECOND: Duration = Duration::from_secs(1);
const TIMEOUT: Duration = Duration::from_secs(2);
const SUPPORTS: &str = "reconnect stream_info get_message list_streams list_consumers create_consumer delete_consumer
    purge_stream kv_delete kv_purge object_delete object_list object_watch subscribe.queue subscribe.max_messages
    fetch.expires_ms fetch.heartbeat_ms fetch.no_wait consume.expires_ms consume.heartbeat_ms ordered.new_only
    ordered_push.new_only kv_watch.start";

fn emit(event: &str, data: impl Display) {
    println!("{}", json!({"event": event, "data": data.to_string()}));
}

fn text(payload: &[u8]) -> String {
    String::from_utf8_lossy(payload).trim().into()
}

async fn acknowledge<E>(message: jetstream::Message) -> Result<String, E> {
    let _ = message.ack().await;
    Ok(text(&message.payload))
}

#[derive(Default)]
struct Driver {
    client: Option<(Client, jetstream::Context)>,
    consumer: Option<PullConsumer>,
    kv: Option<kv::Store>,
    objects: Option<object_store::ObjectStore>,
    reader: Option<JoinHandle<()>>,
    work: Duration,
}

impl Driver {
    /// Passes the items of a stream to the application, in the background. An error need not end the stream.
    fn read_all<E: Display + Send>(&mut self, items: impl Stream<Item = Result<String, E>> + Send + 'static) {
        let (mut items, work) = (Box::pin(items), self.work);
        self.reader = Some(tokio::spawn(async move {
            while let Some(item) = items.next().await {
                sleep(if item.is_ok() { work } else { SECOND / 4 }).await;
                item.map_or_else(|error| emit("error", error), |value| emit("message", value));
            }
            emit("end", "");
        }));
    }

    async fn connect(&mut self, url: String) -> Result<Value, Error> {
        let options = ConnectOptions::new().connection_timeout(TIMEOUT).request_timeout(Some(TIMEOUT));
        let options = options.ping_interval(SECOND).reconnect_delay_callback(|_| SECOND / 4);
        let client = options
            .event_callback(|event| async move {
                match event {
                    Event::Closed => emit("closed", ""),
                    Event::SlowConsumer(_) | Event::ServerError(_) => emit("notice", event),
                    _ => {}
                }
            })
            .connect(url)
            .await?;
        let mut js = jetstream::new(client.clone());
        js.set_timeout(TIMEOUT);
        self.client = Some((client, js));
        Ok(json!({}))
    }

    /// Performs an operation, and returns the fields of its result.
    async fn perform(&mut self, fields: Value) -> Result<Value, Error> {
        let field = |name: &str| fields[name].as_str().unwrap_or_default().to_string();
        let number = |name: &str| fields[name].as_u64().unwrap_or_default();
        let (subject, key, data, batch) = (field("subject"), field("key"), field("data"), number("batch") as usize);
        let Some((client, js)) = self.client.clone() else { return self.connect(field("url")).await };
        let (consumer, kv) = (self.consumer.clone().ok_or("no consumer"), self.kv.clone().ok_or("no bucket"));
        let objects = self.objects.clone().ok_or("no bucket");
        let time = |name: &str, otherwise| fields[name].as_u64().map_or(otherwise, Duration::from_millis);
        let deliver_policy = match number("start") {
            0 if fields["new_only"] == true => DeliverPolicy::New,
            0 => DeliverPolicy::All,
            start_sequence => DeliverPolicy::ByStartSequence { start_sequence },
        };
        self.work = time("work_ms", Duration::ZERO);
        match field("op").as_str() {
            "reconnect" => client.force_reconnect().await?,
            "flush" => client.flush().await?,
            "drain" => client.drain().await?,
            "send" => client.publish(subject, data.into()).await?,
            "request" => return Ok(json!({"data": text(&client.request(subject, data.into()).await?.payload)})),
            "subscribe" => {
                let mut subscriber = match fields["queue"].is_string() {
                    true => client.queue_subscribe(subject, field("queue")).await?,
                    false => client.subscribe(subject).await?,
                };
                if let Some(limit) = fields["max_messages"].as_u64() {
                    subscriber.unsubscribe_after(limit).await?;
                }
                self.read_all(subscriber.map(|message| Ok::<_, Error>(text(&message.payload))));
            }
            "stop" => self.reader.iter().for_each(JoinHandle::abort),
            "publish" => {
                let message = PublishMessage::build().message_id(&data).payload(data.into());
                return Ok(json!({"seqs": [js.send_publish(subject, message).await?.await?.sequence]}));
            }
            "publish_many" => {
                let mut acks = vec![];
                for value in serde_json::from_value::<Vec<String>>(fields["values"].clone())? {
                    let ack = js.publish(subject.clone(), value.into()).await?;
                    acks.push(async { ack.await.map_or(-1, |ack| ack.sequence as i64) });
                }
                return Ok(json!({"seqs": futures::future::join_all(acks).await}));
            }
            "open_consumer" => self.consumer = Some(js.get_consumer_from_stream(field("consumer"), field("stream")).await?),
            "fetch" => {
                let consumer = consumer?;
                let waiting = consumer.batch().expires(time("expires_ms", TIMEOUT)).heartbeat(time("heartbeat_ms", Duration::ZERO));
                let mut messages = match fields["no_wait"] == true {
                    true => consumer.fetch().max_messages(batch).messages().await?,
                    false => waiting.max_messages(batch).messages().await?,
                };
                while let Some(message) = messages.try_next().await? {
                    emit("message", acknowledge::<Error>(message).await?);
                }
            }
            // The library has only streams, so they stand for callbacks, and the scenarios for iterators add nothing.
            "consume" | "ordered" if fields["iterator"] == true => return Ok(json!({"event": "unsupported"})),
            "consume" => {
                let consumer = consumer?;
                let stream = consumer.stream().expires(time("expires_ms", 4 * SECOND)).heartbeat(time("heartbeat_ms", SECOND));
                let stream = match batch {
                    0 => stream.max_bytes_per_batch(number("max_bytes") as usize),
                    _ => stream.max_messages_per_batch(batch),
                };
                self.read_all(stream.messages().await?.and_then(acknowledge));
            }
            "push" => {
                let consumer: PushConsumer = js.get_consumer_from_stream(field("consumer"), field("stream")).await?;
                self.read_all(consumer.messages().await?.and_then(acknowledge));
            }
            "ordered" => {
                let config = pull::OrderedConfig { deliver_policy, ..Default::default() };
                let consumer = js.create_consumer_on_stream(config, field("stream")).await?;
                self.read_all(consumer.messages().await?.map_ok(|message| text(&message.payload)));
            }
            "ordered_push" => {
                let config = push::OrderedConfig { deliver_subject: client.new_inbox(), deliver_policy, ..Default::default() };
                let consumer = js.create_consumer_on_stream(config, field("stream")).await?;
                self.read_all(consumer.messages().await?.map_ok(|message| text(&message.payload)));
            }
            "stream_info" => return Ok(json!({"data": js.get_stream(field("stream")).await?.cached_info().state.messages.to_string()})),
            "get_message" => return Ok(json!({"data": text(&js.get_stream(field("stream")).await?.get_raw_message(number("seq")).await?.payload)})),
            "list_streams" => return Ok(json!({"values": js.stream_names().try_collect::<Vec<_>>().await?})),
            "list_consumers" => {
                return Ok(json!({"values": js.get_stream(field("stream")).await?.consumer_names().try_collect::<Vec<_>>().await?}));
            }
            "create_consumer" => {
                let config = pull::Config { durable_name: Some(field("consumer")), ..Default::default() };
                js.create_consumer_on_stream(config, field("stream")).await?;
            }
            "delete_consumer" => drop(js.delete_consumer_from_stream(field("consumer"), field("stream")).await?),
            "purge_stream" => drop(js.get_stream(field("stream")).await?.purge().await?),
            "kv_delete" => kv?.delete(key).await?,
            "kv_purge" => kv?.purge(key).await?,
            "open_bucket" => self.kv = Some(js.get_key_value(field("bucket")).await?),
            "kv_put" => return Ok(json!({"seqs": [kv?.put(key, data.into()).await?]})),
            "kv_get" => return Ok(json!({"data": text(&kv?.get(key).await?.unwrap_or_default())})),
            "kv_create" => drop(kv?.create(key, data.into()).await?),
            "kv_update" => drop(kv?.update(key, data.into(), number("revision")).await?),
            "kv_keys" => return Ok(json!({"values": kv?.keys().await?.try_collect::<Vec<_>>().await?})),
            "kv_history" => {
                let values = kv?.history(key).await?.map_ok(|entry| text(&entry.value));
                return Ok(json!({"values": values.try_collect::<Vec<_>>().await?}));
            }
            "kv_watch" => {
                let watcher = match fields["updates_only"] == true {
                    true => kv?.watch_all().await?,
                    false if number("start") > 0 => kv?.watch_all_from_revision(number("start")).await?,
                    false => kv?.watch_with_history(">").await?,
                };
                self.read_all(watcher.map_ok(|entry| text(&entry.value)));
            }
            "open_objects" => self.objects = Some(js.get_object_store(field("bucket")).await?),
            "object_put" => drop(objects?.put(key.as_str(), &mut data.as_bytes()).await?),
            "object_get" => {
                let mut content = String::new();
                objects?.get(key).await?.read_to_string(&mut content).await?;
                return Ok(json!({"data": content}));
            }
            "object_delete" => objects?.delete(key).await?,
            "object_list" => return Ok(json!({"values": objects?.list().await?.map_ok(|info| info.name).try_collect::<Vec<_>>().await?})),
            "object_watch" => self.read_all(objects?.watch_with_history().await?.map_ok(|info| info.name)),
            _ => return Ok(json!({"event": "unsupported"})),
        }
        Ok(json!({}))
    }
}

fn classify(error: &Error) -> &'static str {
    if error.downcast_ref::<kv::UpdateError>().is_some_and(|e| e.kind() == kv::UpdateErrorKind::WrongLastRevision)
        || error.downcast_ref::<kv::CreateError>().is_some_and(|e| e.kind() == kv::CreateErrorKind::AlreadyExists)
    {
        return "conflict";
    }
    match error.downcast_ref::<object_store::GetError>().map(|e| e.kind()) {
        Some(object_store::GetErrorKind::NotFound) => "not_found",
        _ => "",
    }
}

#[tokio::main]
async fn main() -> Result<(), Error> {
    let locked = include_str!("../Cargo.lock").split("name = \"async-nats\"").nth(1).unwrap_or_default();
    let name = format!("async-nats {}", locked.split('"').nth(1).unwrap_or_default());
    let supports: Vec<_> = SUPPORTS.split_whitespace().collect();
    println!("{}", json!({"event": "hello", "data": name, "supports": supports, "reports": ["end", "not_found", "conflict"]}));
    let (mut driver, mut lines) = (Driver::default(), BufReader::new(tokio::io::stdin()).lines());
    while let Some(line) = lines.next_line().await? {
        let failed = |error| json!({"event": "failed", "kind": classify(&error), "data": error.to_string()});
        let mut result = driver.perform(serde_json::from_str(&line)?).await.unwrap_or_else(failed);
        if result["event"].is_null() {
            result["event"] = "done".into();
        }
        println!("{result}");
    }
    Ok(())
}
