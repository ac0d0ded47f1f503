package catchup_test

import (
	"testing"

	"dunlin/internal/testkit/streamtest"
)

func TestMain(m *testing.M) { streamtest.Main(m) }
