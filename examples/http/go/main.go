// Does some work under a lock. Start `leasehold serve`, then run `go run .`.

package main

import (
	"context"
	"fmt"
	"log"
	"time"
)

func main() {
	work := func(ctx context.Context, token int64) error {
		fmt.Println("working with token", token)
		select {
		case <-time.After(100 * time.Millisecond):
			return nil
		case <-ctx.Done(): // pass ctx to everything that the work calls
			return ctx.Err()
		}
	}
	if err := WithLock(context.Background(), "reports/daily", 2*time.Minute, 10*time.Second, work); err != nil {
		log.Fatal(err)
	}
}
