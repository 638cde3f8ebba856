// Holds a lock of `leasehold serve` during some work. main.go shows how to call it.

package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"time"
)

const server = "http://127.0.0.1:7070"

var ErrLost = errors.New("lost the lock")

type reply struct {
	Token         int64
	Lease, Detail string
	LeftMs        int64 `json:"left_ms"`
	WaitedMs      int64 `json:"waited_ms"`
}

// call sends a request. If the reply grants time, deadline is when the work must stop.
func call(ctx context.Context, timeout time.Duration, method, address, lease string, body []byte) (
	status int, r reply, deadline time.Time, err error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	request, err := http.NewRequestWithContext(ctx, method, address, bytes.NewReader(body))
	if err != nil {
		return
	}
	if lease != "" {
		request.Header.Set("Lease", lease)
	}
	if secret := os.Getenv("LOCK_SECRET"); secret != "" {
		request.Header.Set("Authorization", "Bearer "+secret)
	}
	sent := time.Now()
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return
	}
	defer response.Body.Close()
	err = json.NewDecoder(response.Body).Decode(&r)
	return response.StatusCode, r, sent.Add(time.Duration(r.WaitedMs+r.LeftMs*9/10) * time.Millisecond), err
}

func WithLock(ctx context.Context, name string, ttl, wait time.Duration, work func(context.Context, int64) error) error {
	const timeout = 5 * time.Second
	address := server + "/v1/locks/" + url.PathEscape(name)
	body := fmt.Sprintf(`{"ttl":"%dms","wait":"%dms"}`, ttl.Milliseconds(), wait.Milliseconds())
	status, grant, deadline, err := call(ctx, wait+time.Minute, "POST", address, "", []byte(body))
	if err != nil {
		return fmt.Errorf("not acquired: %w", err)
	}
	if status != http.StatusCreated {
		return fmt.Errorf("not acquired: %d %s", status, grant.Detail)
	}
	// If the release fails, the lease expires.
	defer call(context.WithoutCancel(ctx), timeout, "DELETE", address+"/lease", grant.Lease, nil)
	if time.Until(deadline) <= 0 {
		return ErrLost
	}

	// Renewals continue after the caller cancels ctx, until the work has returned.
	held, end := context.WithCancel(context.WithoutCancel(ctx))
	defer end()
	ctx, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	lose := func() { stop(ErrLost); end() }
	go func() {
		timer := time.AfterFunc(time.Until(deadline), lose)
		defer timer.Stop()
		for {
			select {
			case <-held.Done():
				return
			case <-time.After(time.Until(deadline) / 3):
			}
			status, _, next, err := call(held, timeout, "PUT", address+"/lease", grant.Lease, nil)
			if status == http.StatusGone {
				lose()
			} else if status == http.StatusOK && err == nil {
				deadline = next
				timer.Reset(time.Until(deadline))
			}
		}
	}()

	err = work(ctx, grant.Token)
	if held.Err() != nil {
		return ErrLost
	}
	return err
}
