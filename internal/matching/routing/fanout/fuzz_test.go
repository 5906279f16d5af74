package fanout

import (
	"testing"

	"github.com/switchyard-dev/switchyard/internal/matching/routing"
)

func FuzzPortTokens(f *testing.F) {
	f.Add(pageToken("a", []byte("at")))
	f.Add(string(routing.Token{UID: 1, Sticky: "w"}.Append(nil)))
	f.Fuzz(func(t *testing.T, text string) {
		_, errA := readPageToken(text, "a")
		if _, errB := readPageToken(text, "b"); text != "" && errA == nil && errB == nil {
			t.Fatal("the token continues two lists")
		}
		if lease, ok := routing.ParseToken([]byte(text)); ok {
			if again, _ := routing.ParseToken(lease.Append(nil)); again != lease {
				t.Fatalf("%+v came back as %+v", lease, again)
			}
		}
	})
}
