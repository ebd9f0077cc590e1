package interop;

import io.nats.client.Nats;

/** Prints each message of a consumer of the stream S, with the client's defaults. The arguments are URL and CONSUMER. */
public final class Consume {
    public static void main(String[] args) throws Exception {
        Nats.connect(args[0]).getConsumerContext("S", args[1]).consume(message -> {
            System.out.println(new String(message.getData()));
            message.ack();
        });
        Thread.currentThread().join();
    }
}
