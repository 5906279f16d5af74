package switchyard

// LeaseTokenOf lets a test change a lease behind the worker's back.
func LeaseTokenOf(j *Job) []byte { return j.token }
