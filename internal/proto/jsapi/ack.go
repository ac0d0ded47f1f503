package jsapi

import (
	"bytes"
	"encoding/json"
	"strconv"
	"strings"
	"time"
)

// AckKind is a client's response to a message.
type AckKind uint8

const (
	NoAck       AckKind = iota // not understood: has no effect
	AckDone                    // "", +ACK or +OK
	AckAgain                   // -NAK: deliver it again, after Delay
	AckProgress                // +WPI: still working, restart the timeout
	AckNext                    // +NXT: done, and the body of a pull request follows
	AckTerm                    // +TERM: never again, with a reason
)

// Ack is the body of an acknowledgement.
type Ack struct {
	Kind  AckKind
	Delay time.Duration
	Rest  []byte // AckNext: the pull request, AckTerm: the reason. Shares memory with the body
}

// ParseAck parses the body of an acknowledgement. It allocates only for a delay in JSON. Three kinds may be followed by
// data, with or without a space. The others must match exactly.
func ParseAck(body []byte) Ack {
	switch string(body) {
	case "", "+ACK", "+OK":
		return Ack{Kind: AckDone}
	case "+WPI":
		return Ack{Kind: AckProgress}
	}
	if rest, ok := bytes.CutPrefix(body, []byte("-NAK")); ok {
		return Ack{Kind: AckAgain, Delay: nakDelay(bytes.TrimSpace(rest))}
	}
	if rest, ok := bytes.CutPrefix(body, []byte("+NXT")); ok {
		return Ack{Kind: AckNext, Rest: bytes.TrimSpace(rest)}
	}
	if rest, ok := bytes.CutPrefix(body, []byte("+TERM")); ok {
		return Ack{Kind: AckTerm, Rest: bytes.TrimSpace(rest)}
	}
	return Ack{}
}

// nakDelay returns 0, for at once, if the text is not a delay.
func nakDelay(text []byte) time.Duration {
	if len(text) == 0 {
		return 0
	}
	if text[0] == '{' {
		var options struct {
			Delay time.Duration `json:"delay"`
		}
		if json.Unmarshal(text, &options) != nil {
			return 0
		}
		return max(0, options.Delay)
	}
	d, err := time.ParseDuration(string(text))
	if err != nil {
		return 0
	}
	return max(0, d)
}

// Delivery is the information in the reply subject of a delivered message.
type Delivery struct {
	Count       uint64 // number of deliveries, including this one
	StreamSeq   uint64
	ConsumerSeq uint64
	Time        int64  // of the message, in nanoseconds
	Pending     uint64 // later messages that match
}

const (
	ackRoot  = "$JS.ACK."
	flowRoot = "$JS.FC."
)

// AckPrefix returns the start of the reply subjects of a consumer's messages.
func AckPrefix(stream, consumer string) string { return ackRoot + stream + "." + consumer + "." }

// FlowPrefix returns the start of the subjects on which clients respond to a consumer's flow control.
func FlowPrefix(stream, consumer string) string { return flowRoot + stream + "." + consumer + "." }

// Scoped returns the longer form of a subject for acknowledgements or flow control. It includes the domain and account
// of the stream, so that streams with the same name in other accounts do not receive it. The scope comes from Scope; ""
// leaves the subject unchanged.
func Scoped(subj, scope string) string {
	if scope == "" || subj == "" {
		return subj
	}
	at := len(ackRoot)
	if strings.HasPrefix(subj, flowRoot) {
		at = len(flowRoot)
	}
	return subj[:at] + scope + subj[at:]
}

// Scope returns what Scoped adds for the streams of an account.
func Scope(domain, account string) string { return domain + "." + Hash(account) + "." }

// Unscoped returns the shorter form of a subject for flow control.
func Unscoped(subj string) string {
	rest := strings.TrimPrefix(subj, flowRoot)
	if strings.Count(rest, ".") == 4 {
		_, rest, _ = strings.Cut(rest, ".")
		_, rest, _ = strings.Cut(rest, ".")
	}
	return flowRoot + rest
}

// AppendTo appends the rest of the reply subject.
func (d *Delivery) AppendTo(subject []byte) []byte {
	subject = append(strconv.AppendUint(subject, d.Count, 10), '.')
	subject = append(strconv.AppendUint(subject, d.StreamSeq, 10), '.')
	subject = append(strconv.AppendUint(subject, d.ConsumerSeq, 10), '.')
	subject = append(strconv.AppendInt(subject, d.Time, 10), '.')
	return strconv.AppendUint(subject, d.Pending, 10)
}

// Size returns the number of bytes that AppendTo adds.
func (d *Delivery) Size() int {
	return digits(d.Count) + digits(d.StreamSeq) + digits(d.ConsumerSeq) + digits(uint64(max(0, d.Time))) + digits(d.Pending) + 4
}

func digits(n uint64) int {
	count := 1
	for ; n >= 10_000; n /= 10_000 {
		count += 4
	}
	for ; n >= 10; n /= 10 {
		count++
	}
	return count
}

// AckAddress holds the parts of a reply subject. They share its memory.
type AckAddress struct {
	Domain, Account  []byte // only in the longer form; there, "_" stands for an empty domain
	Stream, Consumer []byte
	Delivery
}

// ParseAckAddress accepts both forms: $JS.ACK.<stream>.<consumer>. followed by five numbers, and the longer one with
// domain and account after ACK, which may have extra tokens at the end.
func ParseAckAddress(subject []byte) (a AckAddress, ok bool) {
	rest, ok := bytes.CutPrefix(subject, []byte(ackRoot))
	if !ok {
		return a, false
	}
	var tokens [9][]byte // without $JS and ACK
	n, from := 0, 0
	for i := 0; i <= len(rest) && n < len(tokens); i++ {
		if i < len(rest) && rest[i] != '.' {
			continue
		}
		if i == from {
			return a, false
		}
		tokens[n] = rest[from:i]
		n, from = n+1, i+1
	}
	parts := tokens[:n]
	switch n {
	case 7:
	case 9:
		a.Domain, a.Account, parts = parts[0], parts[1], parts[2:]
		if string(a.Domain) == "_" {
			a.Domain = nil
		}
	default:
		return a, false
	}
	a.Stream, a.Consumer = parts[0], parts[1]
	var time uint64
	for i, into := range [...]*uint64{&a.Count, &a.StreamSeq, &a.ConsumerSeq, &time, &a.Pending} {
		if *into, ok = number(parts[2+i]); !ok {
			return a, false
		}
	}
	a.Time = int64(time)
	return a, a.Time >= 0
}

// ParseFlowAddress parses the subject of an answer to flow control: $JS.FC, optionally domain and account, then stream,
// consumer and a random token.
func ParseFlowAddress(subj []byte) (stream, consumer []byte, ok bool) {
	tokens := bytes.Split(subj, []byte("."))
	if len(tokens) == 7 {
		tokens = tokens[2:]
	}
	if len(tokens) != 5 {
		return nil, nil, false
	}
	return tokens[2], tokens[3], true
}

// number parses a decimal number without allocating. It fails on overflow.
func number(text []byte) (n uint64, ok bool) {
	if len(text) == 0 || len(text) > 20 {
		return 0, false
	}
	for i, c := range text {
		digit := uint64(c - '0')
		if digit > 9 || i == 19 && n > (1<<64-1-digit)/10 { // 19 digits always fit
			return 0, false
		}
		n = n*10 + digit
	}
	return n, true
}

// ackDots is the minimum number of dots in a reply subject.
const ackDots = 8

// CutSeen splits the reply subject of a consumer's message, as sent between servers. Such a message is addressed to the
// server of its subscriber. The subject that the subscriber should see is at the end of the reply subject, after an
// '@'. The names of streams and consumers may also contain an '@'.
func CutSeen(reply []byte) (own, seen []byte, ok bool) {
	if !bytes.HasPrefix(reply, []byte(ackRoot)) {
		return reply, nil, false
	}
	dots := 0
	for i, c := range reply {
		switch {
		case c == '.':
			dots++
		case c == '@' && dots >= ackDots && i < len(reply)-1:
			return reply[:i], reply[i+1:], true
		}
	}
	return reply, nil, false
}

// AppendSeen is the inverse of CutSeen.
func AppendSeen(dst, own, seen []byte) []byte {
	return append(append(append(dst, own...), '@'), seen...)
}
