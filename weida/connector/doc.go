// Package connector forwards messages between a queue and another messaging system, at least once
// in both directions. A broker runs them as docs/weida/connectors.md describes.
//
// This package is not promised to other programs: see docs/reference/compatibility.md.
//
//	address               protocol              Send waits for             Receive acks with
//	mqtt://host/TOPIC     MQTT 5, QoS 1         PUBACK with a subscriber   PUBACK
//	amqp://host/QUEUE     AMQP 0-9-1            publisher confirm          basic.ack
//	nats://host/SUBJECT   NATS with JetStream   the stream's ack           double ack
//	kafka://host/TOPIC    Apache Kafka          all in-sync replicas       offset commit
//
// An address may have user@ before the host and +tls after the scheme. The password and
// certificates go in a Login. Without a user, AMQP authenticates with the client certificate
// (EXTERNAL). Several hosts are separated by commas, and ?vhost=NAME selects an AMQP virtual host.
//
// # Duplicates
//
// An outgoing message carries its id as 64 hex digits in the header "weida-record-id", and its
// topic in "weida-topic". The id is also sent as AMQP's message-id, and as Nats-Msg-Id so that a
// NATS stream drops duplicates.
//
// An incoming message keeps such an id if the header "weida-record-check" shows that the body is
// unchanged. Otherwise its id is a digest of its body and the carried id, or else its Kafka offset,
// NATS stream position or AMQP message-id. A message with none of these has no id.
package connector
