package streamapi_test

import (
	"strings"
	"testing"
	"testing/synctest"

	"dunlin/internal/base/disk"
	"dunlin/internal/proto/subject"
	"dunlin/internal/testkit/streamtest"
)

// TestConfigurationsLimitSubjects: every setting that becomes a subject is accepted at the limit, and refused beyond it.
func TestConfigurationsLimitSubjects(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := streamtest.Start(t, disk.NewMem())
		defer w.Stop()
		try := func(create, remove, body string) {
			for _, size := range []int{subject.LenMax + 1, subject.LenMax} {
				answer := w.Call("$JS.API."+create, strings.ReplaceAll(body, "@", strings.Repeat("s", size)))
				if refused := strings.Contains(answer[:min(len(answer), 100)], `"error"`); refused != (size > subject.LenMax) {
					t.Errorf("%s with %d bytes: %.200s", body, size, answer)
				}
			}
			w.API(remove, "", nil)
		}
		for _, setting := range []string{
			`"subjects":["@"]`, `"subject_transform":{"src":"@","dest":"b"}`, `"subject_transform":{"src":"a","dest":"@"}`,
			`"republish":{"src":"@","dest":"b"}`, `"republish":{"src":"a","dest":"@"}`, `"metadata":{"dunlin.dead_letter":"@"}`,
			`"mirror":{"name":"O","filter_subject":"@"}`, `"sources":[{"name":"O","subject_transforms":[{"src":"a","dest":"@"}]}]`,
			`"mirror":{"name":"O","external":{"api":"@"}}`, `"mirror":{"name":"O","external":{"api":"a","deliver":"@"}}`,
			`"mirror":{"name":"O","consumer":{"name":"c","deliver_subject":"@"}}`, `"mirror":{"name":"@"}`,
		} {
			try("STREAM.CREATE.S", "STREAM.DELETE.S", `{"name":"S",`+setting+`}`)
		}
		w.API("STREAM.CREATE.S", `{"name":"S"}`, nil)
		for _, setting := range []string{`"filter_subject":"@"`, `"filter_subjects":["a","@"]`, `"deliver_subject":"@"`, `"metadata":{"dunlin.dead_letter":"@"}`} {
			try("CONSUMER.CREATE.S.c", "CONSUMER.DELETE.S.c", `{"stream_name":"S","config":{"ack_policy":"explicit",`+setting+`}}`)
		}
	})
}
