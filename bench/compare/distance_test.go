//go:build check

package main

import (
	"io"
	"strings"
	"testing"
	"time"

	"github.com/rlstore/rlstore/internal/test/testutil"
)

func TestARelayDelaysPacketsSideBySide(t *testing.T) {
	const roundTrip, packets = 100 * time.Millisecond, 40
	echo, err := dialEcho(t.Context(), roundTrip)
	testutil.Must(t, err)
	defer echo.Close()
	_, err = ping(echo) // waits for the handshake
	testutil.Must(t, err)

	var lastSent time.Time
	for range packets {
		time.Sleep(time.Millisecond) // so that the relay reads them one by one
		lastSent = time.Now()
		_, err := echo.Write([]byte{0})
		testutil.Must(t, err)
	}
	_, err = io.ReadFull(echo, make([]byte, packets))
	testutil.Must(t, err)
	testutil.Between(t, "the last packet's round trip", time.Since(lastSent), roundTrip, packets*roundTrip/3)
}

func TestDistanceIsShownInRoundTripsAndBesideRedis(t *testing.T) {
	ours := distanceLoad{way: ways[0], store: distantStores[0]}
	redis := distanceLoad{way: redisWays[0], store: distantStores[2]}
	slower := distanceLoad{way: redisWays[1], store: distantStores[2]}
	table := distanceTable{scenario: scenarios[0], loads: []distanceLoad{slower, redis, ours}, figures: figures{}}
	for range 2 {
		table.add(slower, distanceOutcome{latencies: []float64{18}})
		table.add(redis, distanceOutcome{latencies: []float64{16}})
		table.add(ours, distanceOutcome{
			latencies: []float64{17, 20, 40}, failed: 2, processor: 150, roundTrips: []float64{8.1},
		})
	}
	var out strings.Builder
	testutil.Must(t, table.print(&out))
	wantRows(t, out.String(), "|Go client|rlstore|20|2.50|1.25|40|5.00|4|150|8.10|")
}
