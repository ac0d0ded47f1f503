package serverfuzz

import (
	"fmt"
	"strings"
	"time"
)

// field is the name of a header field that servers know, and what draws its usual values.
type field struct {
	name  string
	value func(dice) string
}

func oneOf(values ...string) func(dice) string {
	return func(d dice) string { return pick(d, values...) }
}

func durationText(d dice) string { return pick(d, d.duration().String(), d.numeral(), "never") }
func momentText(d dice) string   { return d.moment().Format(time.RFC3339Nano) }

func scheduleText(d dice) string {
	return pick(d, "@at "+momentText(d), "@at "+momentText(d), "@every "+d.duration().String(), "@hourly", "*/"+d.numeral()+" * * * * *", "0 0 0 29 2 *")
}

func sourceText(d dice) string {
	return pick(d, d.streamName()+" "+d.numeral(), d.streamName()+" "+d.numeral()+" > > "+d.subject(), "$JS.ACK.S.c.1."+d.numeral()+".1.1.0")
}

// fields has the header fields by purpose. Those of one purpose often occur together.
var fields = [][]field{
	{{"Nats-Msg-Id", dice.numeral}},
	{{"Nats-TTL", durationText}},
	{{"Nats-Rollup", oneOf("sub", "sub", "all")}, {"KV-Operation", oneOf("DEL", "PURGE")}},
	{
		{"Nats-Expected-Last-Subject-Sequence", dice.numeral}, {"Nats-Expected-Last-Subject-Sequence-Subject", dice.filter},
		{"Nats-Expected-Stream", dice.streamName}, {"Nats-Expected-Last-Sequence", dice.numeral}, {"Nats-Expected-Last-Msg-Id", dice.numeral},
	},
	{
		{"Nats-Incr", func(d dice) string { return pick(d, "+", "-") + d.numeral() }},
		{"Nats-Counter-Sources", oneOf(`{"S":{"c.1":"1"}}`, `{"S":null}`, `{"K":{"c.1":"x"}}`, "null")},
	},
	{{"Nats-Batch-Id", oneOf("b1", "b2")}, {"Nats-Batch-Sequence", dice.numeral}, {"Nats-Batch-Commit", oneOf("1", "eob")}},
	{
		{"Nats-Schedule", scheduleText}, {"Nats-Schedule-Target", func(d dice) string { return d.literal("a") }},
		{"Nats-Schedule-Source", func(d dice) string { return d.literal("a") }}, {"Nats-Schedule-TTL", durationText},
		{"Nats-Schedule-Rollup", oneOf("sub")}, {"Nats-Schedule-Time-Zone", oneOf("UTC", "Europe/Berlin", "Local")},
	},
	{{"Nats-Scheduler", dice.subject}, {"Nats-Schedule-Next", func(d dice) string { return pick(d, "purge", momentText(d)) }}},
	{
		{"Nats-Trace-Dest", dice.subject}, {"Nats-Trace-Only", oneOf("true", "false")}, {"Nats-Trace-Hop", oneOf("1", "1.2")},
		{"Nats-Trace-Origin-Account", oneOf("A", "B", "BYSTANDER", "SYS")},
	},
	{{"traceparent", oneOf("00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01")}, {"Uber-Trace-Id", oneOf("1:2:3:1")}},
	{{"Nats-Request-Info", oneOf(`{"acc":"BYSTANDER"}`, `{"acc":"SYS"}`, `{"acc":"A","svc":"BYSTANDER"}`, `{"acc":"B","rtt":-1}`, "{}", "null")}},
	{{"Nats-Required-Api-Level", dice.numeral}, {"Nats-Stream-Identity", dice.numeral}, {"Dunlin-Denied", oneOf("dunlin.dead_letter")}},
	{{"Nats-Stream-Source", sourceText}, {"Nats-Marker-Reason", oneOf("MaxAge")}, {"Dunlin-Again", dice.numeral}, {"Dunlin-Stream-Id", dice.numeral}},
	{
		{"Nats-Stream", dice.streamName}, {"Nats-Subject", dice.subject}, {"Nats-Sequence", dice.numeral}, {"Nats-Time-Stamp", momentText},
		{"Nats-Last-Sequence", dice.numeral}, {"Nats-Num-Pending", dice.numeral}, {"Nats-UpTo-Sequence", dice.numeral}, {"Nats-Msg-Size", dice.numeral},
	},
	{
		{"Nats-Last-Consumer", dice.numeral}, {"Nats-Last-Stream", dice.numeral}, {"Nats-Consumer-Stalled", dice.subject},
		{"Nats-Pending-Messages", dice.numeral}, {"Nats-Pending-Bytes", dice.numeral}, {"Nats-Pin-Id", dice.numeral},
	},
	{
		{"Dunlin-Dead-Reason", oneOf("expired")}, {"Dunlin-Dead-Subject", dice.subject}, {"Dunlin-Dead-Stream", dice.streamName},
		{"Dunlin-Dead-Consumer", dice.consumerName}, {"Dunlin-Dead-Sequence", dice.numeral}, {"Dunlin-Dead-Deliveries", dice.numeral},
	},
	{
		{"Nmqtt-Pub", oneOf("0", "1", "2", "9")}, {"Nmqtt-Response-Topic", dice.topic}, {"Nmqtt-Content-Type", oneOf("text")},
		{"Nmqtt-Message-Expiry", dice.numeral}, {"Nmqtt-Payload-Format", dice.numeral}, {"Nmqtt-Correlation-Data", oneOf("aGk=")},
		{"Nmqtt-User-Property", oneOf("k=v", "%00=%ff")}, {"Nmqtt-Topic", dice.topic}, {"Nmqtt-Retain", dice.numeral}, {"Nmqtt-Done", dice.numeral},
		{"Nmqtt-Origin", dice.numeral}, {"Nmqtt-RFlags", dice.numeral}, {"Nmqtt-Subject", dice.topic}, {"Nmqtt-Mapped", dice.topic},
	},
	{{"Plain", oneOf("value")}},
}

// header returns a header block that begins with the given lines, and has fields for so many purposes.
func (d dice) header(purposes int, lines ...string) []byte {
	for range purposes {
		for i, f := range pick(d, fields...) {
			if d.IntN(8) < 7-5*min(i/2, 1) { // the first two matter most
				lines = append(lines, f.name+": "+d.mostly(f.value(d)))
			}
		}
	}
	status, end := "", "\r\n"
	if d.odd() {
		switch d.IntN(6) {
		case 0:
			return []byte(pick(d, "", "N", "\r\n", "\r\n\r\n", "NATS/1.0", "NATS/1.0 ", "NATS/1.0\r\n", "NATS/1.0\r\nNmqtt-Pub:", "HTTP/1.1\r\n\r\n"))
		case 1:
			status = pick(d, " 100 Idle Heartbeat", " 100 FlowControl Request", " 404", " 408 Request Timeout", " 409 Consumer Deleted", " 503", " 204 EOB", " 1")
		case 2:
			end = pick(d, "\n", "\r", "\r\n ", "\r\n\r\n")
		case 3:
			lines = append(lines, lines...)
		case 4:
			lines = append(lines, d.spoil("Name")+pick(d, "", ":", ": v"))
		default:
			return d.damage(d.header(0, lines...))
		}
	}
	block := strings.Join(append([]string{"NATS/1.0" + status}, lines...), end)
	if d.oneIn(2) { // as servers write them
		block = strings.ReplaceAll(block, ": ", ":")
	}
	return fmt.Append(nil, block, end, end)
}

// someHeader is nil for one in so many messages.
func (d dice) someHeader(without int) []byte {
	if d.oneIn(without) {
		return nil
	}
	return d.header(pick(d, 1, 1, 1, 2, 3))
}

// rareHeader is nil for most messages.
func (d dice) rareHeader() []byte {
	if !d.oneIn(8) {
		return nil
	}
	return d.header(1)
}
