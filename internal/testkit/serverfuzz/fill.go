package serverfuzz

import (
	"bytes"
	"encoding/json"
	"reflect"
	"regexp"
	"strings"
	"time"

	"dunlin/internal/proto/jsapi"
)

// filler sets the fields of any request by reflection, so that a new field is covered as soon as it exists. The name of a
// field only makes its usual values more likely to be accepted.
type filler struct {
	dice
	home string // the first token of the subjects of the stream in question
}

// change sets about so many fields of the struct that v points to.
func (f filler) change(v any, fields int) { f.fillStruct(reflect.ValueOf(v).Elem(), fields) }

func (f filler) fillStruct(v reflect.Value, count int) {
	all := reflect.VisibleFields(v.Type())
	for _, field := range all {
		name, _, _ := strings.Cut(field.Tag.Get("json"), ",")
		if field.IsExported() && !field.Anonymous && f.IntN(len(all)) < count {
			f.fill(v.FieldByIndex(field.Index), name)
		}
	}
}

func (f filler) fill(v reflect.Value, name string) {
	switch v.Interface().(type) {
	case time.Time:
		v.Set(reflect.ValueOf(f.moment()))
		return
	case time.Duration:
		v.SetInt(int64(f.duration()))
		return
	case map[string]string:
		v.Set(reflect.ValueOf(f.metadata()))
		return
	case jsapi.StreamSource:
		v.Set(reflect.ValueOf(f.source()))
		return
	}
	switch v.Kind() {
	case reflect.Bool:
		v.SetBool(!v.Bool())
	case reflect.String:
		v.SetString(f.text(name))
	case reflect.Struct:
		f.fillStruct(v, 3)
	case reflect.Pointer:
		if v.SetZero(); !f.odd() {
			v.Set(reflect.New(v.Type().Elem()))
			f.fill(v.Elem(), name)
		}
	case reflect.Slice:
		n := f.count()
		v.Set(reflect.MakeSlice(v.Type(), n, n))
		for i := range n {
			f.fill(v.Index(i), name)
		}
	case reflect.Map:
		v.Set(reflect.MakeMap(v.Type()))
		for range f.count() {
			key, value := reflect.New(v.Type().Key()).Elem(), reflect.New(v.Type().Elem()).Elem()
			f.fill(key, name)
			f.fill(value, name)
			v.SetMapIndex(key, value)
		}
	default:
		f.fillNumber(v, name)
	}
}

func (f filler) count() int {
	if f.odd() {
		return pick(f.dice, 0, 5, 30)
	}
	return pick(f.dice, 1, 1, 2)
}

func (f filler) fillNumber(v reflect.Value, name string) {
	n := f.number()
	switch {
	case n < 1 || n > 40:
	case strings.Contains(name, "bytes"), strings.Contains(name, "size"), strings.Contains(name, "bps"):
		n *= pick[int64](f.dice, 30, 1000, 10_000)
	case strings.Contains(name, "replicas"):
		n = 1 + n%3
	}
	if v.CanInt() {
		v.SetInt(n)
		return
	}
	v.SetUint(uint64(n))
	if _, named := v.Interface().(json.Marshaler); named { // one of a few values that have names
		for v.SetUint(f.Uint64N(8)); ; v.SetUint(f.Uint64N(8)) {
			if _, err := json.Marshal(v.Interface()); err == nil {
				return
			}
		}
	}
}

func (f filler) text(name string) string {
	has := func(part string) bool { return strings.Contains(name, part) }
	switch {
	case has("deliver"):
		return f.mostly("in.push", "in.push", "dlv.1", f.subject())
	case has("dest"):
		return f.destination()
	case has("subj"), has("filter"), has("src"), has("last"):
		return f.mostly(f.pattern(f.home), f.literal(f.home))
	case has("group"):
		return f.mostly("q")
	case has("peer"), has("server"), has("preferred"):
		return f.mostly("n1", "n2", "n3", "far")
	case has("cluster"):
		return f.mostly("C", "C", "D")
	case has("api"):
		return f.mostly("ext.API", "$JS.API", "$JS.hub.API", "$JS.edge.API")
	case has("freq"):
		return f.mostly("100%", "50", f.numeral())
	}
	return f.mostly(f.streamName(), f.consumerName(), f.literal(f.home), "text")
}

func (f filler) metadata() map[string]string {
	switch f.IntN(4) {
	case 0:
		return map[string]string{jsapi.MetaOrderBy: f.mostly("subject", f.numeral())}
	case 1:
		return map[string]string{f.mostly("key", "dunlin.held", "dunlin.copy", jsapi.MetaRequiredLevel, jsapi.MetaVersion): f.mostly(f.numeral())}
	}
	return map[string]string{jsapi.MetaDeadLetter: f.subject()}
}

func (f filler) source() (s jsapi.StreamSource) {
	s.Name = f.streamName()
	f.home = homeOf(s.Name)
	f.fillStruct(reflect.ValueOf(&s).Elem(), 1)
	return s
}

func homeOf(stream string) string {
	if home, ok := homes[stream]; ok {
		return home
	}
	return "$MQTT"
}

var jsonValue = regexp.MustCompile(`:(-?\d+|true|false|"[^"\\]{0,40}")`)

// encode returns v as JSON, in which at times one value has a wrong type or is out of range.
func (d dice) encode(v any) []byte {
	var b bytes.Buffer
	out := json.NewEncoder(&b)
	out.SetEscapeHTML(false)
	if err := out.Encode(v); err != nil {
		panic(err) // the filler only sets values that can be encoded
	}
	text := bytes.TrimSpace(b.Bytes())
	if !d.odd() || d.oneIn(2) {
		return text
	}
	values := jsonValue.FindAllIndex(text[:min(len(text), 2000)], -1)
	if len(values) == 0 || d.oneIn(4) {
		return pick(d, d.damage(text), nil, []byte("null"), []byte("[]"), append(text, text...))
	}
	at := pick(d, values...)
	return bytes.Join([][]byte{text[:at[0]+1], []byte(pick(d, "null", "-1", "1e30", "1.5", `""`, "[]", "{}", "[null]", `1,"unknown":1`)), text[at[1]:]}, nil)
}
