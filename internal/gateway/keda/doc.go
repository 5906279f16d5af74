// Package keda answers KEDA's external scaler protocol with the number of workers that a queue wants.
//
// It only translates. Every answer about a queue comes from a call of ExplainQueue at the frontend, with the caller's credentials, so
// rights, limits and the audit log apply as they do to that call.
package keda
