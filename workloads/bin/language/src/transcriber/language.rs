//! The names by which clients and models refer to Whisper's languages.

/// Whisper's codes with their English names, and with the ISO 639 codes that differ from them.
const NAMES: &str = "\
    en:english zh:chinese de:german es:spanish ru:russian ko:korean fr:french ja:japanese \
    pt:portuguese tr:turkish pl:polish ca:catalan nl:dutch ar:arabic sv:swedish it:italian \
    id:indonesian hi:hindi fi:finnish vi:vietnamese he:hebrew uk:ukrainian el:greek ms:malay \
    cs:czech ro:romanian da:danish hu:hungarian ta:tamil no:norwegian th:thai ur:urdu hr:croatian \
    bg:bulgarian lt:lithuanian la:latin mi:maori ml:malayalam cy:welsh sk:slovak te:telugu \
    fa:persian lv:latvian bn:bengali sr:serbian az:azerbaijani sl:slovenian kn:kannada \
    et:estonian mk:macedonian br:breton eu:basque is:icelandic hy:armenian ne:nepali mn:mongolian \
    bs:bosnian kk:kazakh sq:albanian sw:swahili gl:galician mr:marathi pa:punjabi si:sinhala \
    km:khmer sn:shona yo:yoruba so:somali af:afrikaans oc:occitan ka:georgian be:belarusian \
    tg:tajik sd:sindhi gu:gujarati am:amharic yi:yiddish lo:lao uz:uzbek fo:faroese ht:haitian \
    ps:pashto tk:turkmen nn:nynorsk mt:maltese sa:sanskrit lb:luxembourgish my:myanmar bo:tibetan \
    tl:tagalog mg:malagasy as:assamese tt:tatar haw:hawaiian ln:lingala ha:hausa ba:bashkir \
    jw:javanese su:sundanese yue:cantonese my:burmese ca:valencian nl:flemish lb:letzeburgesch \
    ps:pushto pa:panjabi ro:moldavian ro:moldovan si:sinhalese es:castilian zh:mandarin no:nb \
    jw:jv tl:fil he:iw";

/// The languages that are written without spaces between words.
pub const UNSPACED: [&str; 6] = ["zh", "ja", "th", "lo", "my", "yue"];

/// Returns Whisper's code for a name such as `de`, `de-AT`, `German` or `<|de|>`.
pub fn code(name: &str) -> String {
    let name = name.to_lowercase();
    let name = name.trim_matches(['<', '|', '>']).split(['-', '_', ' ']).next().unwrap_or_default();
    let mut names = NAMES.split(' ').filter_map(|entry| entry.split_once(':'));
    names.find(|(_, known)| *known == name).map_or(name, |(code, _)| code).to_string()
}
