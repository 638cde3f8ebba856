// Command peers benchmarks redsync or rueidislock, with a new name for each lock. See src/protocol.rs for the
// protocol.
//
//	peers redsync|rueidislock HOST:PORT...
package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log"
	"os"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/go-redsync/redsync/v4"
	redsyncredis "github.com/go-redsync/redsync/v4/redis"
	"github.com/go-redsync/redsync/v4/redis/goredis/v9"
	"github.com/redis/go-redis/v9"
	"github.com/redis/rueidis"
	"github.com/redis/rueidis/rueidislock"
)

type request struct {
	Tasks  int   `json:"tasks"`
	Millis int64 `json:"millis"`
}

type result struct {
	Pairs int   `json:"pairs"`
	Spent int64 `json:"spent_us"`
	P50   int64 `json:"p50_us"`
	P99   int64 `json:"p99_us"`
}

// A pair acquires and releases one lock.
type pair func(name string) error

var clients = map[string]func(addresses []string) (pair, error){
	"redsync":     openRedsync,
	"rueidislock": openRueidislock,
}

var orders atomic.Int64

// With several addresses, redsync runs Redlock.
func openRedsync(addresses []string) (pair, error) {
	var pools []redsyncredis.Pool
	for _, address := range addresses {
		client := redis.NewClient(&redis.Options{Addr: address})
		if err := client.Ping(context.Background()).Err(); err != nil {
			return nil, err
		}
		pools = append(pools, goredis.NewPool(client))
	}
	locks := redsync.New(pools...)
	return func(name string) error {
		mutex := locks.NewMutex(name)
		if err := mutex.Lock(); err != nil {
			return err
		}
		_, err := mutex.Unlock()
		return err
	}, nil
}

func openRueidislock(addresses []string) (pair, error) {
	// Its README gives these settings for one server of version 7.0.5 or later.
	locks, err := rueidislock.NewLocker(rueidislock.LockerOption{
		ClientOption:   rueidis.ClientOption{InitAddress: addresses},
		KeyMajority:    1,
		NoLoopTracking: true,
	})
	return func(name string) error {
		for {
			// An attempt times out after 20 ms. WithContext would then wait for a release by someone else.
			_, release, err := locks.TryWithContext(context.Background(), name)
			if err == nil {
				release()
			}
			if !errors.Is(err, context.DeadlineExceeded) && !errors.Is(err, rueidislock.ErrNotLocked) {
				return err
			}
		}
	}, err
}

func runRound(lock pair, round request) result {
	begun := time.Now()
	until := begun.Add(time.Duration(round.Millis) * time.Millisecond)
	latencies := make([][]time.Duration, round.Tasks)
	var tasks sync.WaitGroup
	for task := range latencies {
		tasks.Go(func() {
			for since := time.Now(); since.Before(until); since = time.Now() {
				if err := lock("order:" + strconv.FormatInt(orders.Add(1), 10)); err != nil {
					log.Fatal(err)
				}
				latencies[task] = append(latencies[task], time.Since(since))
			}
		})
	}
	tasks.Wait()
	spent := time.Since(begun)
	all := slices.Concat(latencies...)
	slices.Sort(all)
	percentile := func(share int) int64 { return all[len(all)*share/100].Microseconds() }
	return result{Pairs: len(all), Spent: spent.Microseconds(), P50: percentile(50), P99: percentile(99)}
}

func main() {
	if len(os.Args) < 3 || clients[os.Args[1]] == nil {
		log.Fatal("usage: peers redsync|rueidislock HOST:PORT...")
	}
	lock, err := clients[os.Args[1]](os.Args[2:])
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println("ready")
	requests, results := json.NewDecoder(os.Stdin), json.NewEncoder(os.Stdout)
	for err == nil {
		var round request
		if err = requests.Decode(&round); err == nil {
			err = results.Encode(runRound(lock, round))
		}
	}
	if err != io.EOF {
		log.Fatal(err)
	}
}
