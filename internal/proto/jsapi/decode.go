package jsapi

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
)

// Decode reads the body of a request. An empty body leaves into unchanged. If strict is set, which is the default for
// servers, unknown fields are refused.
func Decode(body []byte, into any, strict bool) *Error {
	if err := decode(body, into, strict); err != nil {
		return err
	}
	if err := CheckTimes(into); err != nil {
		return ErrInvalidJSON.With(err)
	}
	return nil
}

func decode(body []byte, into any, strict bool) *Error {
	if len(bytes.TrimSpace(body)) == 0 {
		return nil
	}
	if !strict {
		if err := json.Unmarshal(body, into); err != nil {
			return ErrInvalidJSON.With(err)
		}
		return nil
	}
	in := json.NewDecoder(bytes.NewReader(body))
	in.DisallowUnknownFields()
	err := in.Decode(into)
	if err == nil {
		err = in.Decode(new(json.RawMessage)) // anything that follows must also be JSON, but is ignored
	}
	var syntax *json.SyntaxError
	switch {
	case err == nil, err == io.EOF:
		return nil
	case errors.As(err, &syntax):
		return ErrInvalidJSON.With(fmt.Sprintf("%v at offset %d", syntax, syntax.Offset))
	}
	return ErrInvalidJSON.With(err)
}

// Encode writes a request, a response or a part of one as JSON.
func Encode(v any) []byte {
	text, err := json.Marshal(v)
	if err != nil {
		panic(err) // all types of the API can be encoded, once their times have passed CheckTimes
	}
	return text
}

// EmptyBody reports whether a request has no content. Some clients send an empty object instead of nothing.
func EmptyBody(body []byte) bool {
	inner, opened := bytes.CutPrefix(bytes.TrimSpace(body), []byte("{"))
	inner, closed := bytes.CutSuffix(inner, []byte("}"))
	return len(body) == 0 || opened && closed && len(bytes.TrimSpace(inner)) == 0
}

const (
	NamesPageMax    = 1024   // names of streams or consumers in a response
	ListPageMax     = 256    // streams or consumers with their state
	SubjectsPageMax = 100000 // subjects of a stream
)

// PageOf returns the part of a sorted list that fits into a response. For an offset beyond the end it returns an empty
// slice rather than nil, so that the JSON contains a list.
func PageOf[T any](all []T, offset, most int) ([]T, Page) {
	offset = min(max(0, offset), len(all))
	page := append([]T{}, all[offset:min(len(all), offset+most)]...)
	return page, Page{Total: len(all), Offset: offset, Limit: most}
}
