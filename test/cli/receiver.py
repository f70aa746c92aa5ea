"""A fake service manager. Binds a Unix datagram socket and prints each datagram with its sender's pid."""
import array
import json
import os
import socket
import struct
import sys

inbox = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
inbox.bind(sys.argv[1])
inbox.setsockopt(socket.SOL_SOCKET, socket.SO_PASSCRED, 1)
print(json.dumps({"bound": sys.argv[1]}), flush=True)
while True:
    message, ancillary, _, _ = inbox.recvmsg(4096, 256)
    pid = 0
    for _, kind, data in ancillary:
        if kind == socket.SCM_CREDENTIALS:
            [pid] = struct.unpack("i", data[:4])
        if kind == socket.SCM_RIGHTS:
            # Closing these descriptors tells systemd-notify that its message was read.
            for fd in array.array("i", data):
                os.close(fd)
    print(json.dumps({"message": message.decode(), "pid": pid}), flush=True)
