package jsapi

import (
	"fmt"
	"strconv"
	"strings"
)

// MetaOrderBy is a metadata field of a consumer, so any client can set it. Messages with the same key are delivered one
// after another: the next one only once the previous one is settled.
const MetaOrderBy = "dunlin.order_by"

// OrderBy says which part of the subject is the key of a message. The zero value means none.
type OrderBy struct{ token int }

const wholeSubject = -1

// OrderBy returns the setting from the consumer's metadata.
func (c *ConsumerConfig) OrderBy() (OrderBy, error) {
	text, ok := c.Metadata[MetaOrderBy]
	switch n, err := strconv.Atoi(text); {
	case !ok:
		return OrderBy{}, nil
	case text == "subject":
		return OrderBy{wholeSubject}, nil
	case err != nil || n < 1:
		return OrderBy{}, fmt.Errorf(`%s is %q; expected "subject" or the position of a token in it, such as "2"`, MetaOrderBy, text)
	default:
		return OrderBy{n}, nil
	}
}

// None reports whether messages have no key.
func (o OrderBy) None() bool { return o.token == 0 }

// Key returns the key from a subject. It is empty if the subject is too short.
func (o OrderBy) Key(subject string) string {
	if o.token == wholeSubject {
		return subject
	}
	for i := 1; i < o.token && subject != ""; i++ {
		_, subject, _ = strings.Cut(subject, ".")
	}
	key, _, _ := strings.Cut(subject, ".")
	return key
}

func orderBy(c *ConsumerConfig, _ *ConsumerScope) *Error {
	by, err := c.OrderBy()
	if err == nil && !by.None() && c.AckPolicy != AckExplicit {
		err = fmt.Errorf("%s needs explicit acknowledgements", MetaOrderBy)
	}
	if err != nil {
		return ErrConsumerCreate.With(err)
	}
	return nil
}
