package raftengine

// Size returns roughly how many bytes the rows from the key from up to, but not including, the key
// to take on disk. What was written since the last flush is not included.
func (e *Engine) Size(from, to []byte) (int64, error) {
	if err := e.failure(); err != nil {
		return 0, err
	}
	// Installing a snapshot replaces the database. Entering keeps this one open until the estimate is done.
	rows := e.enter()
	if rows == nil {
		return 0, errClosed()
	}
	defer rows.views.Leave()
	n, err := rows.db.EstimateDiskUsage(from, to)
	return int64(n), err
}
