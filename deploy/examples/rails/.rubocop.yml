AllCops:
  TargetRubyVersion: 3.1
  NewCops: enable
  SuggestExtensions: false
  Exclude: [db/schema.rb] # Rails writes it
Layout/LineLength: {Max: 100}
Metrics/AbcSize: {Max: 25}
Metrics/MethodLength: {Max: 20}
Style/Documentation: {Enabled: false}
Style/StringLiterals: {EnforcedStyle: double_quotes}
