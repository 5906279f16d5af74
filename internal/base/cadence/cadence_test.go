package cadence

import (
	"testing"
	"time"
)

func TestUntil_loopsMeetWhateverTheirStart(t *testing.T) {
	for age := time.Duration(-250); age <= 250; age++ {
		if d := until(age, 100); d <= 0 || d > 100 || (age+d)%100 != 0 {
			t.Fatalf("at %d, a loop with a period of 100 waits for %d", age, d)
		}
	}
}
