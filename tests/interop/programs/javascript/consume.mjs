// Prints each message of a consumer of the stream S, with the client's defaults. The arguments are URL and CONSUMER.

import { connect } from "@nats-io/transport-node";
import { jetstream } from "@nats-io/jetstream";

const [servers, name] = process.argv.slice(2);
const consumer = await jetstream(await connect({ servers })).consumers.get("S", name);
for await (const message of await consumer.consume()) {
  console.log(message.string());
  message.ack();
}
