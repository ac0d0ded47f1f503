package jsapi

import (
	"fmt"
	"reflect"
	"time"
)

// CheckTimes reports a time in v that can be read from JSON but not written again, such as one in the zone +24:00, or
// one whose year in UTC is negative. [Encode] relies on this check for everything that comes from a client.
func CheckTimes(v any) error { return checkTimes(reflect.ValueOf(v)) }

func checkTimes(v reflect.Value) error {
	switch v.Kind() {
	case reflect.Pointer:
		return checkTimes(v.Elem())
	case reflect.Slice:
		if kind := v.Type().Elem().Kind(); kind != reflect.Pointer && kind != reflect.Struct {
			return nil
		}
		for i := range v.Len() {
			if err := checkTimes(v.Index(i)); err != nil {
				return err
			}
		}
	case reflect.Struct:
		if t, ok := reflect.TypeAssert[time.Time](v); ok {
			return checkTime(t)
		}
		for i := range v.NumField() {
			if !v.Type().Field(i).IsExported() {
				continue
			}
			if err := checkTimes(v.Field(i)); err != nil {
				return err
			}
		}
	}
	return nil
}

func checkTime(t time.Time) error {
	for _, form := range []time.Time{t, t.UTC()} {
		if _, err := form.MarshalJSON(); err != nil {
			return fmt.Errorf("the time %s is out of range; expected a year from 0 to 9999 and a zone offset below 24 hours", t.Format(time.RFC3339))
		}
	}
	return nil
}
