//! Decodes DNS queries and encodes the responses.

use crate::QueryContext;
use crate::QueryTransport;

use hickory_proto::op::{Edns, Header, Message, MessageType, Metadata, OpCode, ResponseCode};
use hickory_proto::rr::{DNSClass, Record, RecordType};
use hickory_proto::serialize::binary::{BinDecodable, BinDecoder, BinEncodable, BinEncoder};

use crate::services::Services;
use crate::zone::Zone;

/// The maximum size of a UDP response, in bytes. It avoids IP fragmentation and limits
/// amplification by spoofed queries.
pub const MAX_UDP_BYTES: u16 = 1232;

/// The UDP message size that every client accepts (RFC 1035).
const MIN_PAYLOAD_BYTES: u16 = 512;

/// The truncation (TC) flag in the third byte of a message.
const TRUNCATED_FLAG: u8 = 0b10;

impl Zone {
    /// Writes the response to a query into `answer`. Returns `false` if no response should be sent.
    ///
    /// Pass `None` for `services` if they are unavailable. Queries for the zone then receive
    /// SERVFAIL.
    pub fn answer(
        &self,
        services: Option<&Services>,
        asked: &QueryContext,
        question: &[u8],
        answer: &mut Vec<u8>,
    ) -> bool {
        answer.clear();
        let Ok(header) = Header::read(&mut BinDecoder::new(question)) else {
            return false;
        };
        // Replying to a response could cause an endless loop between two servers.
        if header.metadata.message_type == MessageType::Response {
            return false;
        }
        let mut reply = Message::response(header.metadata.id, header.metadata.op_code);
        reply.metadata = Metadata::response_from_request(&header.metadata);
        let mut most = MIN_PAYLOAD_BYTES;
        if header.metadata.op_code != OpCode::Query {
            reply.metadata.response_code = ResponseCode::NotImp;
        } else if let Ok(question) = Message::from_vec(question) {
            most = question
                .max_payload()
                .clamp(MIN_PAYLOAD_BYTES, MAX_UDP_BYTES);
            self.resolve_question(services, asked, &question, &mut reply);
        } else {
            reply.metadata.response_code = ResponseCode::FormErr;
        }
        match asked.carrier {
            QueryTransport::Udp | QueryTransport::UdpTooOften => {
                write(&mut reply, most, false, answer)
            }
            QueryTransport::Tcp => write(&mut reply, u16::MAX, true, answer),
        }
    }

    fn resolve_question(
        &self,
        services: Option<&Services>,
        asked: &QueryContext,
        question: &Message,
        reply: &mut Message,
    ) {
        if let Some(theirs) = &question.edns {
            let mut edns = Edns::new();
            edns.set_max_payload(MAX_UDP_BYTES);
            edns.set_dnssec_ok(theirs.flags().dnssec_ok);
            reply.set_edns(edns);
            if theirs.version() > 0 {
                reply.metadata.response_code = ResponseCode::BADVERS;
                return;
            }
        }
        let [query] = &question.queries[..] else {
            reply.metadata.response_code = ResponseCode::FormErr;
            return;
        };
        reply.add_query(query.clone());
        if asked.carrier == QueryTransport::UdpTooOften {
            reply.metadata.truncation = true;
            return;
        }
        let is_here = self.origin.zone_of(&query.name)
            && [DNSClass::IN, DNSClass::ANY].contains(&query.query_class);
        if !is_here || [RecordType::AXFR, RecordType::IXFR].contains(&query.query_type) {
            reply.metadata.response_code = ResponseCode::Refused;
            return;
        }
        let Some(services) = services else {
            reply.metadata.response_code = ResponseCode::ServFail;
            return;
        };
        let found = self.find(&query.name, query.query_type, services, asked);
        // A known name keeps its empty answers: some resolvers discard its A records if the AAAA query fails.
        if found.is_none() && services.is_incomplete {
            reply.metadata.response_code = ResponseCode::ServFail;
            return;
        }
        reply.metadata.authoritative = true;
        if found.is_none() {
            reply.metadata.response_code = ResponseCode::NXDomain;
        }
        let found = found.unwrap_or_default();
        if found.answers.is_empty() {
            let soa = self.soa(services.serial);
            reply.add_authority(Record::from_rdata(self.origin.clone(), self.ttl, soa));
        }
        for data in found.answers {
            reply.add_answer(Record::from_rdata(query.name.clone(), self.ttl, data));
        }
        reply.add_additionals(found.additionals);
    }
}

/// Encodes as much of `reply` as fits in `most` bytes. Returns `false` if encoding fails.
fn write(reply: &mut Message, most: u16, is_last: bool, to: &mut Vec<u8>) -> bool {
    loop {
        to.clear();
        let mut encoder = BinEncoder::new(to);
        encoder.set_max_size(most);
        if reply.emit(&mut encoder).is_err() {
            to.clear();
            return false;
        }
        if to.get(2).is_none_or(|flags| flags & TRUNCATED_FLAG == 0) {
            return true;
        }
        if !reply.additionals.is_empty() {
            // Omitting additional records must not set the truncation flag (RFC 2181).
            reply.additionals.clear();
        } else if is_last && reply.answers.len() > 1 {
            // A TCP client has no larger transport to retry on, so return a subset of the records.
            reply.answers.truncate(reply.answers.len() / 2);
        } else {
            return true;
        }
    }
}
