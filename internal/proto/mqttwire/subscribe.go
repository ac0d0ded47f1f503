package mqttwire

import (
	"bytes"
	"unicode/utf8"
)

// Request is a SUBSCRIBE or an UNSUBSCRIBE.
type Request struct {
	ID             uint16
	SubscriptionID uint32 // 0 = none
	filters        []byte
	options        bool
	version        byte
}

// Filter is one entry of a Request.
type Filter struct {
	Text              []byte
	QoS               byte
	NoLocal           bool // without what the client publishes itself
	RetainAsPublished bool
	RetainHandling    byte // 0: send retained messages, 1: only for a new subscription, 2: none
}

var (
	errNoFilter      = violation("the packet has no filter")
	errSubOptions    = malformed("the options of a subscription have reserved bits, or a QoS above 2")
	errSharedNoLocal = violation("a shared subscription has the option no local")
)

// Parse reads a SUBSCRIBE or UNSUBSCRIBE as a whole, so that nothing is done for one that is wrong.
func (r *Request) Parse(p Packet, version byte) (err error) {
	*r = Request{options: p.Type == Subscribe, version: version}
	if p.Flags != 2 {
		return errFlags
	}
	b := p.Body
	if r.ID, b, err = readID(b); err != nil {
		return err
	}
	if version == V5 {
		allowed := ofUnsubscribe
		if r.options {
			allowed = ofSubscribe
		}
		var props Properties
		if props, b, err = readProperties(b, allowed); err != nil {
			return err
		}
		id, _ := props.Get(SubscriptionID)
		r.SubscriptionID = id.Num
	}
	if len(b) == 0 {
		return errNoFilter
	}
	r.filters = b
	var f Filter
	for check := *r; len(check.filters) > 0; {
		if err := check.next(&f); err != nil {
			return err
		}
	}
	return nil
}

// Next takes the next filter; false if there is none.
func (r *Request) Next(f *Filter) bool { return len(r.filters) > 0 && r.next(f) == nil }

func (r *Request) next(f *Filter) (err error) {
	*f = Filter{}
	if f.Text, r.filters, err = readData(r.filters); err != nil {
		return err
	}
	// Before version 5, a control character only costs its filter, as in nats-server; see AppendFilter and Share.
	if !validText(f.Text) && (r.version == V5 || !utf8.Valid(f.Text) || bytes.IndexByte(f.Text, 0) >= 0) {
		return errText
	}
	if !r.options {
		return nil
	}
	if len(r.filters) == 0 {
		return errShort
	}
	o := r.filters[0]
	r.filters = r.filters[1:]
	f.QoS = o & 3
	if f.QoS > 2 || r.version != V5 && o > 2 {
		return errSubOptions
	}
	f.NoLocal, f.RetainAsPublished, f.RetainHandling = o&4 != 0, o&8 != 0, o>>4&3
	if o&0xc0 != 0 || f.RetainHandling > 2 {
		return errSubOptions
	}
	if group, _, err := Share(f.Text); err == nil && group != nil && f.NoLocal {
		return errSharedNoLocal
	}
	return nil
}
