package browser

import "testing"

func TestSchedule_isEditedAndDeleted(t *testing.T) {
	s := start(t)
	s.run("schedule", "put", "mail", "digest", "--cron", "30 2 * * *")
	s.Open("/schedules")
	s.Press("Edit")
	s.Type("jitter", "10m")
	s.Press("Save the schedule")
	s.See("Every day at 02:30, spread over 10 min")
	s.Press("Edit")
	s.See("Edit digest")
	s.Press("Delete")
	s.Type("confirm", "digest\r")
	s.See("There are no schedules.")
}

func TestStore_isChecked(t *testing.T) {
	s := start(t)
	s.Open("/cluster")
	s.Press("Check the store")
	s.Press("Also compare the rows of all members")
	s.Press("Check the store")
	s.See("The store is healthy")
	s.See("the owners and")
}

func TestWorker_opensToItsTasks(t *testing.T) {
	s := start(t)
	s.add("mail", Object{"kind": "send", "leaseTime": "600s"}, 5)
	leases, err := s.Poll(t.Context(), "mail", "mail-01", 5)
	s.must(err)
	s.Open("/workers")
	s.Press("Tasks of mail-01")
	s.Press("2 more")
	for _, l := range leases {
		s.See(l.ID)
	}
}
