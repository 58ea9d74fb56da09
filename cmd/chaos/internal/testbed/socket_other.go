//go:build !linux

package testbed

import (
	"errors"
	"net"
)

func otherEnd(net.Conn) (string, error) { return "", errors.New("that needs Linux") }
