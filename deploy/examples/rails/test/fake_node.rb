# frozen_string_literal: true

require "securerandom"
require "socket"

# A server for the replies that "tenantry dev" does not give. Its block gets the words of each
# question, and returns the reply. An exception stands for an error reply.
class FakeNode
  attr_reader :url, :questions

  def self.answer(allowed, freshness)
    reasons = allowed ? [] : ["user_unknown: the user has left"]
    ["allowed", allowed ? 1 : 0, "reasons", reasons, "freshness", freshness]
  end

  def initialize(&reply)
    @reply = reply
    @questions = []
    @server = TCPServer.new("127.0.0.1", 0)
    # The guard remembers URLs that failed. The token makes this one new, even on a reused port.
    @url = "redis://:#{SecureRandom.hex},x@127.0.0.1:#{@server.addr[1]}"
    @threads = []
    @listener = Thread.new do
      loop { @threads << Thread.new(@server.accept) { |socket| serve(socket) } }
    end
  end

  def stop
    @listener.kill.join
    @threads.each { |thread| thread.kill.join }
    @server.close
  end

  private

  def serve(socket)
    while (header = socket.gets)
      words = Array.new(header[1..].to_i) { socket.read(socket.gets[1..].to_i + 2).chomp }
      next socket.write("+OK\r\n") if words.first.casecmp?("auth")

      @questions << words
      socket.write(encode(@reply.call(words)))
    end
  ensure
    socket.close
  end

  def encode(value)
    case value
    when Exception then "-#{value.message}\r\n"
    when Array then "*#{value.size}\r\n#{value.map { |item| encode(item) }.join}"
    when Integer then ":#{value}\r\n"
    when nil then "$-1\r\n"
    else "$#{value.bytesize}\r\n#{value}\r\n"
    end
  end
end
