package jsapi

import (
	"strings"
	"time"
	_ "time/tzdata" // containers and Windows lack a time zone database

	"github.com/robfig/cron/v3"
)

// Schedule says when messages are generated from a scheduled message.
type Schedule struct {
	at    time.Time     // @at
	every time.Duration // @every
	cron  cron.Schedule // all others
	zone  *time.Location
}

const everyMin = time.Second

// cronYears is how many years ahead cron.Schedule searches.
const cronYears = 5

var cronParser = cron.NewParser(cron.Second | cron.Minute | cron.Hour | cron.Dom | cron.Month | cron.Dow | cron.Descriptor)

// ParseSchedule reads "@at" with a time in RFC 3339 format, "@every" with a duration of at least a second, "@hourly" to
// "@yearly", or six fields from second to weekday. Only the last two kinds use the time zone. Without one, they use
// UTC.
func ParseSchedule(pattern, zone string) (s Schedule, problem *Error) {
	word, argument, _ := strings.Cut(pattern, " ")
	var err error
	switch {
	case word == "@at" && zone == "":
		s.at, err = time.Parse(time.RFC3339, argument)
	case word == "@every" && zone == "":
		s.every, err = time.ParseDuration(argument)
		if s.every < everyMin {
			return s, ErrMessageSchedulesPatternInvalid
		}
	case word == "@at", word == "@every", strings.Contains(pattern, "TZ="): // the time zone has its own header
		return s, ErrMessageSchedulesPatternInvalid
	default:
		return parseCron(pattern, zone)
	}
	if err != nil {
		return s, ErrMessageSchedulesPatternInvalid
	}
	return s, nil
}

func parseCron(pattern, zone string) (s Schedule, problem *Error) {
	var err error
	if s.zone, err = time.LoadLocation(zone); err != nil { // "Local" would be the time zone of the server
		return s, ErrMessageSchedulesTimeZoneInvalid
	}
	if s.cron, err = cronParser.Parse(pattern); err != nil {
		return s, ErrMessageSchedulesPatternInvalid
	}
	if _, ok := s.Next(time.Unix(0, 0)); !ok {
		return s, ErrMessageSchedulesPatternInvalid // such as 30 February
	}
	return s, nil
}

// Once reports whether the schedule produces only one message.
func (s *Schedule) Once() bool { return s.every == 0 && s.cron == nil }

// Next returns the first time after the given one; ok is false if there is none. For a schedule that produces only one
// message, it is always the time of that message, even if it has passed.
//
// The rules of time zones change, so servers may disagree. Replicated code must use the result of one server.
func (s *Schedule) Next(after time.Time) (next time.Time, ok bool) {
	switch {
	case s.Once():
		return s.at, true
	case s.every > 0:
		return after.Round(time.Second).Add(s.every), true
	}
	return s.nextByClock(after)
}

// NextAtFirst is Next as in the first versions. The result may differ around clock changes.
func (s *Schedule) NextAtFirst(after time.Time) (next time.Time, ok bool) {
	if s.cron == nil {
		return s.Next(after)
	}
	next = s.cron.Next(after.In(s.zone))
	return next.UTC(), !next.IsZero()
}

// nextByClock returns the first moment after the given one at which a clock in the schedule's time zone matches the
// schedule. A time that is skipped at the start of summer time does not occur that day. A time that occurs twice at its
// end counts twice.
//
// Each period between two clock changes is searched separately, with a fixed offset from UTC. cron.Schedule.Next alone
// misses days that do not begin at midnight, and hours that are cut short by a change of half an hour.
func (s *Schedule) nextByClock(after time.Time) (next time.Time, ok bool) {
	from, span := after.UTC(), after.In(s.zone)
	for from.Year() <= after.Year()+cronYears {
		_, seconds := span.Zone()
		offset := time.Duration(seconds) * time.Second
		shown := s.cron.Next(from.Add(offset))
		if shown.IsZero() {
			break
		}
		next = shown.Add(-offset)
		_, end := span.ZoneBounds()
		if end.IsZero() || next.Before(end) {
			return next, true
		}
		from, span = end.UTC().Add(-time.Nanosecond), end
	}
	return time.Time{}, false
}
