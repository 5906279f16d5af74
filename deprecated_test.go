package switchyard

import "testing"

func TestWithAddSharing_setsTheBatching(t *testing.T) {
	o := defaultDialOptions()
	WithAddSharing(AddSharing{MaxTasks: 7, MaxBytes: 8, MaxRequests: 9})(&o)
	if want := (AddBatching{MaxTasks: 7, MaxBytes: 8, MaxRequests: 9}); o.sharing != want {
		t.Errorf("got %+v, want %+v", o.sharing, want)
	}
}
