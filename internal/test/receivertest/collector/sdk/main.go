// Command sdk emits numbered log records with the OpenTelemetry SDK at its defaults: sdk URL COUNT.
// It is in this module because the Collector has the same dependencies.
package main

import (
	"context"
	"log"
	"os"
	"strconv"
	"sync/atomic"

	"go.opentelemetry.io/otel"
	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/exporters/otlp/otlplog/otlploggrpc"
	otellog "go.opentelemetry.io/otel/log"
	sdklog "go.opentelemetry.io/otel/sdk/log"
)

// step is how many records are emitted between flushes. The SDK drops records when its queue is full.
const step = 500

func main() {
	if len(os.Args) != 3 {
		log.Fatal("usage: sdk URL COUNT")
	}
	count, err := strconv.Atoi(os.Args[2])
	if err != nil {
		log.Fatal(err)
	}
	ctx := context.Background()
	exporter, err := otlploggrpc.New(ctx, otlploggrpc.WithEndpointURL(os.Args[1]))
	if err != nil {
		log.Fatal(err)
	}
	var gaveUp atomic.Bool
	otel.SetErrorHandler(otel.ErrorHandlerFunc(func(error) { gaveUp.Store(true) }))
	provider := sdklog.NewLoggerProvider(sdklog.WithProcessor(sdklog.NewBatchProcessor(exporter)))
	for first := 0; first < count; {
		for n := first; n < min(first+step, count); n++ {
			var record otellog.Record
			record.SetBody(attribute.IntValue(n))
			provider.Logger("test").Emit(ctx, record)
		}
		if err := provider.ForceFlush(ctx); !gaveUp.Swap(false) && err == nil {
			first += step
		}
	}
}
