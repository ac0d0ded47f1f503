package serverfuzz

import (
	"fmt"
	"math"
	"math/rand/v2"
	"strings"
	"time"
)

// dice draws the values of one step. Usual values come from a small vocabulary, so that steps meet each other.
type dice struct {
	*rand.Rand
	oddness int
}

func newDice(seed uint64, step, oddness int) dice {
	return dice{rand.New(rand.NewPCG(seed*0x9e3779b97f4a7c15, uint64(step)*0xbf58476d1ce4e5b9)), oddness}
}

// fork returns dice for something that a step may or may not have to do. Its other values stay the same either way.
func (d dice) fork() dice { return newDice(d.Uint64(), 0, d.oddness) }

func (d dice) oneIn(n int) bool { return d.IntN(n) == 0 }
func (d dice) odd() bool        { return d.oneIn(d.oddness) }

func pick[T any](d dice, from ...T) T { return from[d.IntN(len(from))] }

// firstTokens begin the usual subjects: those of streams, of mappings, imports and exports, and of plain subscribers.
var firstTokens = []string{"a", "a", "a", "a", "b", "c", "x", "x", "y", "z", "m", "svc", "pub", "r", "in"}

// homes has the first token of the subjects that each stream usually has.
var homes = map[string]string{"S": "a", "W": "b", "K": "c", "M": "a", "X": "x", "Y": "y", "Z": "z"}

// reserved are subjects, or their beginnings, that mean something to a server.
var reserved = strings.Fields(`$JS.API $JS.API.INFO $JS.API.STREAM.DELETE.X $JS.API.STREAM.PURGE.S $JS.API.STREAM.INFO.S $JS.API.STREAM.CREATE.Z
	$JS.API.CONSUMER.MSG.NEXT.S.c $JS.API.DIRECT.GET.S $JS.API.DIRECT.GET.S.a.1 $JS.hub.API.INFO $JS.edge.API.STREAM.NAMES $JS.hub.API.$KV.b
	$JS.ACK $JS.ACK.S.c.1.1.1.1.0 $JS.ACK.S.d.1.2.2.1.0 $JS.ACK._.x.S.c.1.1.1.1.0.x $JS.FC.S.d $JS.EVENT.ADVISORY $JS.SNAPSHOT.ACK.S $JS.SNAPSHOT.RESTORE.X
	$JS.M $JS.S $JSC.R $NRG $KV.b $OBJ.b $SYS $SYS.REQ.USER.INFO $SYS.REQ.ACCOUNT.PING.CONNZ $SYS.REQ.ACCOUNT.PING.STATZ $SYS.REQ.SERVER.PING
	$SYS.REQ.ACCOUNT.BYSTANDER.CONNZ $SYS._INBOX $SYS.broker $MQTT $MQTT.msgs $MQTT.msgs.a $MQTT.rmsgs.a $MQTT.sess $MQTT.sub $MQTT.qos2.in $MQTT.to
	$MQTT.take $MQTT.needs $MQTT.pull $MQTT.reply $MQTT.API.SESSIONS $MQTT.API.SESSION.REMOVE $LDS $GR $GR.abcd _GR_ _GR_.abcdef.abcdef _GR_.abcdef.abcdef.a
	_R_ _R_.abcdef _INBOX _INBOX.dead-letter dunlin.relay.msgs dunlin.relay.reply.a.$JS.ACK.S.c.1.1.1.1.0 ext.API.INFO dlv in.b.1.ok.1.0.$FI $FI`)

// separators end a word or a line of the protocol.
var separators = []string{" ", "\t", "\r", "\n", "\r\n", "\r\nSECOND LINE", " 0\r\n\r\nRMSG BYSTANDER a.1"}

// oddPieces are inserted into texts, or replace them.
var oddPieces = []string{
	"", "\x00", "\xff", "\f", "\u00a0", "\u2028", "é", ".", "..", "*", ">", ".*", ".>", ">.",
	"/", `\`, "../", `"`, "'", "%s", "@", "@a.1", ":", "+", "|", "#", "$", "$1", "{{", "{{wildcard(1)}}", "null", "-1",
}

// length is near a limit that something might have.
func (d dice) length() int {
	limit := pick(d, 64, 256, 256, 1<<10, 2<<10, 4<<10, 4<<10, 4<<10, 8<<10, 16<<10, 32<<10, 40_000, 64<<10, 64<<10, 70_000)
	return limit + 2 - d.IntN(pick(d, 5, 60))
}

func (d dice) long() string {
	unit := pick(d, "s", "s", "s", "s.", "s.", ".", "*.", "/", "é", "\x01")
	return strings.Repeat(unit, d.length()/len(unit)) + "s"
}

// spoil returns something like text, but odd.
func (d dice) spoil(text string) string {
	switch at := d.IntN(len(text) + 1); d.IntN(9) {
	case 0:
		return pick(d, oddPieces...)
	case 1, 2:
		return text[:at] + pick(d, oddPieces...) + text[at:]
	case 3:
		return text + pick(d, oddPieces...)
	case 4:
		return pick(d, reserved...)
	case 5:
		return pick(d, reserved...) + "." + text
	case 6:
		return strings.TrimRight(text, ">") + d.long()
	case 7:
		return text[:at] + pick(d, separators...) + text[at:]
	}
	return d.long()
}

// mostly returns one of the usual texts, or at times an odd one.
func (d dice) mostly(usual ...string) string {
	text := pick(d, usual...)
	if d.odd() {
		return d.spoil(text)
	}
	return text
}

func (d dice) literal(first string) string {
	return first + "." + pick(d, "1", "1", "2", "k", "1.k", "2.1", "1.s1s")
}

func (d dice) pattern(first string) string {
	return first + "." + pick(d, ">", ">", "*", "1", "k", "1.*", "*.k", "1.>")
}

func (d dice) subject() string { return d.mostly(d.literal(pick(d, firstTokens...))) }

func (d dice) filter() string {
	if d.oneIn(12) {
		return pick(d, ">", "*.*", "*.>", pick(d, reserved...)+".>")
	}
	return d.mostly(d.pattern(pick(d, firstTokens...)))
}

// destination is where a transform leads.
func (d dice) destination() string {
	first := pick(d, firstTokens...)
	if !d.oneIn(3) {
		return d.mostly(first + pick(d, ".>", ".>", ".t.>"))
	}
	n, token := d.numeral(), d.mostly("1")
	return first + "." + pick(d, "$"+token, "{{wildcard("+token+")}}", "{{partition("+n+","+token+")}}", "{{partition("+n+")}}", "{{random("+n+")}}",
		"{{split(1,"+d.mostly("s")+")}}", "{{splitFromLeft(1,"+n+")}}", "{{splitFromRight(1,"+n+")}}", "{{sliceFromLeft(1,"+n+")}}",
		"{{sliceFromRight(1,"+n+")}}", "{{left(1,"+n+")}}", "{{right(1,"+n+")}}", "$1.$1.$1.$1")
}

func (d dice) streamName() string {
	if d.oneIn(30) {
		return pick(d, "$MQTT_msgs", "$MQTT_rmsgs", "$MQTT_sess", "KV_b")
	}
	return pick(d, "S", "S", "S", "S", "W", "K", "M", "X", "X", "Y", "Z")
}

func (d dice) consumerName() string { return pick(d, "c", "c", "c", "d", "e", "f") }

func (d dice) extreme() int64 {
	return pick[int64](d, 0, -1, -2, 255, 65535, 65536, math.MaxInt32, math.MinInt32, 1<<32, 1<<53, 1<<62, math.MaxInt64-1, math.MaxInt64, math.MinInt64)
}

func (d dice) number() int64 {
	if d.odd() {
		return d.extreme()
	}
	return 1 + d.Int64N(pick[int64](d, 2, 5, 40))
}

// numeral is a number as text, which may not fit into any type.
func (d dice) numeral() string {
	if d.odd() {
		return pick(d, fmt.Sprint(d.extreme()), fmt.Sprint(uint64(d.extreme())), "18446744073709551616", "1e9", "0x10", "+1", "01", "", strings.Repeat("9", d.length()))
	}
	return fmt.Sprint(d.number())
}

func (d dice) duration() time.Duration {
	if d.odd() {
		return pick(d, time.Duration(d.extreme()), time.Duration(d.extreme()), 1, time.Millisecond, 250*365*24*time.Hour)
	}
	return pick(d, 100*time.Millisecond, 500*time.Millisecond, time.Second, time.Second, 2*time.Second, 5*time.Second, time.Minute)
}

func (d dice) moment() time.Time {
	if d.odd() {
		zone := time.FixedZone("", pick(d, 0, -23, 23)*3600)
		return pick(d, time.Time{}, time.Unix(0, 0), time.Unix(0, d.extreme()), time.Date(0, 1, 1, 0, 0, 0, 0, zone), time.Date(9999, 12, 31, 23, 59, 59, 0, zone))
	}
	return time.Now().Add(pick[time.Duration](d, -1, 1) * d.duration()).UTC()
}

func (d dice) body() []byte {
	switch {
	case d.oneIn(25):
		return []byte(strings.Repeat("p", pick(d, d.length(), d.length(), 128<<10-d.IntN(100))))
	case d.odd():
		return []byte(pick(d, "\r\n", "\r\nPING\r\n", "{", "null", "[]", `{"val":"1e999"}`, `{"seq":-1}`, "NATS/1.0\r\n\r\n", "\x00\xff"))
	}
	return []byte(pick(d, "", "hello", "hello", "1", "{}", `{"val":"1"}`))
}

// damage changes, removes or repeats a few bytes.
func (d dice) damage(data []byte) []byte {
	if len(data) == 0 {
		return data
	}
	at := d.IntN(min(len(data), pick(d, 16, 200, len(data))))
	head, tail := data[:at:at], data[at:]
	switch d.IntN(4) {
	case 0:
		return head
	case 1:
		return append(head, tail[1:]...)
	case 2:
		return append(append(head, pick(d, pick(d, oddPieces, separators)...)...), tail...)
	}
	return append(append(head, pick(d, 0, 0x7f, 0x80, 0xff, tail[0]^1<<d.IntN(8))), tail[1:]...)
}
