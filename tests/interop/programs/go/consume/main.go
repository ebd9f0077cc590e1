// Prints each message of a consumer of the stream S, with the client's defaults. The arguments are URL and CONSUMER.
package main

import (
	"context"
	"fmt"
	"log"
	"os"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}

func main() {
	js := must(jetstream.New(must(nats.Connect(os.Args[1]))))
	consumer := must(js.Consumer(context.Background(), "S", os.Args[2]))
	must(consumer.Consume(func(message jetstream.Msg) {
		fmt.Println(string(message.Data()))
		_ = message.Ack()
	}))
	select {}
}
